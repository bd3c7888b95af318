//! The state of a node, and what administrators do with it.

mod hash;
mod portable;
mod snapshot;

pub(super) use hash::{hash, hash_kv};
pub use portable::PortableSnapshots;
pub(super) use snapshot::snapshot;

use super::Api;
use super::api::{ETCD_VERSION, to_i64};
use super::context::Context;
use super::failure::Failure;
use super::wire::etcdserverpb::alarm_request::AlarmAction;
use super::wire::etcdserverpb::{
    AlarmMember, AlarmRequest, AlarmResponse, AlarmType, DefragmentRequest, DefragmentResponse,
    MoveLeaderRequest, MoveLeaderResponse, StatusRequest, StatusResponse,
};
use crate::types::{ClusterRequest, MemberRole, NodeRole, NodeStatus};

pub(super) async fn status(
    api: &Api,
    context: &Context,
    _request: StatusRequest,
) -> Result<StatusResponse, Failure> {
    api.administer(context)?;
    let status = api.service.status(context.caller()?, context.within).await?;
    let mut errors = Vec::new();
    if status.space.is_full {
        errors.push(format!("memberID:{} alarm:NOSPACE ", status.node_id));
    }
    if status.leader_id.is_none() {
        errors.push(Failure::NO_LEADER.text().to_owned());
    }
    // As in etcd, the log does not count.
    let state_bytes = status.db_size_bytes.saturating_sub(status.log_size_bytes);
    Ok(StatusResponse {
        header: api.header(status.revision),
        version: ETCD_VERSION.to_owned(),
        db_size: to_i64(state_bytes),
        leader: status.leader_id.unwrap_or(0),
        raft_index: status.last_log_index,
        raft_term: status.term,
        raft_applied_index: status.applied_index,
        errors,
        db_size_in_use: to_i64(status.space.used_bytes.min(state_bytes)),
        is_learner: status.role == NodeRole::Learner,
    })
}

/// Lists the alarms of all members that answer. An alarm ends by itself when there is room again, so that
/// there is nothing to switch off.
pub(super) async fn alarm(
    api: &Api,
    context: &Context,
    request: AlarmRequest,
) -> Result<AlarmResponse, Failure> {
    let header = api.header_now();
    if request.action() != AlarmAction::Get {
        api.administer(context)?;
        return Ok(AlarmResponse { header, alarms: Vec::new() });
    }
    let reports = api.service.nodes(context.caller()?, context.within).await?;
    let full = reports.into_iter().filter_map(|it| it.status).filter(|it| it.space.is_full);
    let alarm =
        |it: NodeStatus| AlarmMember { member_id: it.node_id, alarm: AlarmType::Nospace.into() };
    Ok(AlarmResponse { header, alarms: full.map(alarm).collect() })
}

/// Gives free room back to the disk, while the node goes on. Nobody has to: free room is used again.
pub(super) async fn defragment(
    api: &Api,
    context: &Context,
    _request: DefragmentRequest,
) -> Result<DefragmentResponse, Failure> {
    api.service.defragment(context.caller()?, context.within).await?;
    Ok(DefragmentResponse { header: None })
}

pub(super) async fn move_leader(
    api: &Api,
    context: &Context,
    request: MoveLeaderRequest,
) -> Result<MoveLeaderResponse, Failure> {
    let members = api.service.members(context.caller()?, context.within).await?;
    let target = members.iter().find(|member| member.id == request.target_id);
    if target.is_none_or(|member| member.role != MemberRole::Voter) {
        api.administer(context)?;
        return Err(Failure::BAD_LEADER);
    }
    let to = Some(request.target_id.to_string());
    let request = ClusterRequest::MoveLeader { to };
    api.service.cluster(context.caller()?, request, context.within).await?;
    Ok(MoveLeaderResponse { header: None })
}
