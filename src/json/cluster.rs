//! Nodes, members and joins.

use serde::Serialize;

use crate::types::{Distrust, JoinStatus, Member, MemberRole, NodeId, NodeRole, NodeStatus};

/// One endpoint in the output of `status`. The optional fields are null if it did not respond.
#[derive(Debug, Default, Serialize)]
pub struct StatusJson<'a> {
    endpoint: &'a str,
    node_id: Option<u64>,
    name: Option<&'a str>,
    leader_id: Option<u64>,
    role: Option<&'static str>,
    term: Option<u64>,
    last_log_index: Option<u64>,
    applied_index: Option<u64>,
    revision: Option<u64>,
    compact_revision: Option<u64>,
    db_size_bytes: Option<u64>,
    log_size_bytes: Option<u64>,
    version: Option<&'a str>,
    reachable: bool,
    /// The reasons for which the node's data is untrusted.
    untrusted: Vec<&'static str>,
    used_bytes: Option<u64>,
    limit_bytes: Option<u64>,
    full: bool,
    deletes: Vec<DeleteProgressJson>,
    clock_ms: Option<u64>,
}

/// The progress of a staged delete.
#[derive(Debug, Serialize)]
struct DeleteProgressJson {
    revision: u64,
    deleted: u64,
}

impl<'a> StatusJson<'a> {
    pub fn new(endpoint: &'a str, status: Option<&'a NodeStatus>) -> Self {
        let Some(status) = status else { return Self { endpoint, ..Self::default() } };
        Self {
            endpoint,
            node_id: Some(status.node_id),
            name: Some(&status.name),
            leader_id: status.leader_id,
            role: Some(node_role(status.role)),
            term: Some(status.term),
            last_log_index: Some(status.last_log_index),
            applied_index: Some(status.applied_index),
            revision: Some(status.revision),
            compact_revision: Some(status.compact_revision),
            db_size_bytes: Some(status.db_size_bytes),
            log_size_bytes: Some(status.log_size_bytes),
            version: Some(&status.version),
            reachable: true,
            untrusted: status.untrusted.iter().map(Distrust::name).collect(),
            used_bytes: Some(status.space.used_bytes),
            limit_bytes: Some(status.space.limit_bytes),
            full: status.space.is_full,
            deletes: status
                .deletes
                .iter()
                .map(|it| DeleteProgressJson { revision: it.revision, deleted: it.deleted })
                .collect(),
            clock_ms: Some(status.clock_ms),
        }
    }
}

/// One member in the output of `member list`.
#[derive(Debug, Serialize)]
pub struct MemberJson<'a> {
    id: u64,
    name: &'a str,
    peer_addr: &'a str,
    client_addr: &'a str,
    role: &'static str,
}

impl<'a> From<&'a Member> for MemberJson<'a> {
    fn from(member: &'a Member) -> Self {
        Self {
            id: member.id,
            name: &member.name,
            peer_addr: &member.peer_addr,
            client_addr: &member.client_addr,
            role: member_role(member.role),
        }
    }
}

pub fn node_role(role: NodeRole) -> &'static str {
    match role {
        NodeRole::Leader => "leader",
        NodeRole::Follower => "follower",
        NodeRole::Learner => "learner",
        NodeRole::Candidate => "candidate",
    }
}

pub fn member_role(role: MemberRole) -> &'static str {
    match role {
        MemberRole::Voter => "voter",
        MemberRole::Learner => "learner",
        MemberRole::Joining => "joining",
    }
}

/// One join of `join status`.
#[derive(Debug, Serialize)]
pub struct JoinJson {
    join_id: u64,
    id: NodeId,
    name: String,
    peer_addr: String,
    client_addr: String,
    phase: &'static str,
    stage: String,
    source: Option<NodeId>,
    snapshot_index: Option<u64>,
    sent_bytes: u64,
    total_bytes: u64,
    bytes_per_second: u64,
    lag_entries: Option<u64>,
    snapshots: u32,
    elapsed_ms: u64,
    reason: Option<String>,
}

impl From<&JoinStatus> for JoinJson {
    fn from(status: &JoinStatus) -> Self {
        let JoinStatus { join, stage, .. } = status;
        Self {
            join_id: join.join_id,
            id: join.node_id,
            name: join.request.name.clone(),
            peer_addr: join.request.peer_addr.clone(),
            client_addr: join.request.client_addr.clone(),
            phase: join.progress.phase.name(),
            stage: stage.clone(),
            source: status.source,
            snapshot_index: join.progress.snapshot.map(|log_id| log_id.index),
            sent_bytes: status.sent_bytes,
            total_bytes: status.total_bytes,
            bytes_per_second: status.bytes_per_second,
            lag_entries: status.lag_entries,
            snapshots: join.progress.seeds,
            elapsed_ms: status.elapsed_ms,
            reason: join.progress.failure.clone(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{ClusterId, DeleteProgress, SpaceUse};

    fn text(value: &impl Serialize) -> String {
        serde_json::to_string(value).expect("serialisable")
    }

    #[test]
    fn status_has_its_documented_shape_even_for_an_unreachable_node() {
        let status = NodeStatus {
            node_id: 1,
            name: "a".into(),
            cluster_id: ClusterId(1),
            leader_id: Some(2),
            role: NodeRole::Follower,
            term: 3,
            last_log_index: 4,
            applied_index: 5,
            revision: 6,
            compact_revision: 0,
            db_size_bytes: 7,
            version: "0.1.0".into(),
            untrusted: vec![Distrust::StateDiffers { index: 5 }],
            space: SpaceUse { used_bytes: 8, limit_bytes: 9, is_full: false },
            deletes: vec![DeleteProgress { revision: 4, deleted: 3 }],
            clock_ms: 0,
            reads_format: 1,
            written_format: 1,
            log_size_bytes: 0,
        };
        let expected = concat!(
            r#"{"endpoint":"h:1","node_id":1,"name":"a","leader_id":2,"role":"follower","#,
            r#""term":3,"last_log_index":4,"applied_index":5,"revision":6,"compact_revision":0,"#,
            r#""db_size_bytes":7,"log_size_bytes":0,"version":"0.1.0","reachable":true,"#,
            r#""untrusted":["state_differs"],"used_bytes":8,"limit_bytes":9,"full":false,"#,
            r#""deletes":[{"revision":4,"deleted":3}],"clock_ms":0}"#
        );
        assert_eq!(text(&StatusJson::new("h:1", Some(&status))), expected);
        let expected = concat!(
            r#"{"endpoint":"h:1","node_id":null,"name":null,"leader_id":null,"role":null,"#,
            r#""term":null,"last_log_index":null,"applied_index":null,"revision":null,"compact_revision":null,"#,
            r#""db_size_bytes":null,"log_size_bytes":null,"version":null,"reachable":false,"untrusted":[],"#,
            r#""used_bytes":null,"limit_bytes":null,"full":false,"deletes":[],"clock_ms":null}"#
        );
        assert_eq!(text(&StatusJson::new("h:1", None)), expected);
    }

    #[test]
    fn a_member_has_its_documented_shape() {
        let member = Member {
            id: 3,
            name: "c".into(),
            peer_addr: "h:2".into(),
            client_addr: "h:1".into(),
            role: MemberRole::Voter,
            etcd_url: String::new(),
        };
        let expected =
            r#"{"id":3,"name":"c","peer_addr":"h:2","client_addr":"h:1","role":"voter"}"#;
        assert_eq!(text(&MemberJson::from(&member)), expected);
    }
}
