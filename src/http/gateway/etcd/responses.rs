//! The JSON form of responses.

use serde::Serialize;

use super::scalars::{Blob, Number};
use crate::service::NodeHeader;
use crate::types::{
    DeleteRangeResponse, KeyValue, Member, MemberRole, NodeRole, NodeStatus, PutResponse,
    RangeResponse, TxnOperationResponse, TxnResponse, WatchEvent,
};

type Unsigned = Number<u64>;

/// The header of every response. Inside a transaction's response it contains only the revision.
#[derive(Debug, Default, Serialize)]
pub(super) struct HeaderJson {
    #[serde(skip_serializing_if = "Number::is_default")]
    cluster_id: Unsigned,
    #[serde(skip_serializing_if = "Number::is_default")]
    member_id: Unsigned,
    #[serde(skip_serializing_if = "Number::is_default")]
    revision: Unsigned,
    #[serde(skip_serializing_if = "Number::is_default")]
    raft_term: Unsigned,
}

impl HeaderJson {
    pub(super) fn new(node: &NodeHeader, revision: u64) -> Self {
        Self {
            // etcd's cluster IDs have 64 bits, so this is the upper half of ours.
            cluster_id: Number((node.cluster_id.0 >> 64) as u64),
            member_id: Number(node.node_id),
            revision: Number(revision),
            raft_term: Number(node.term),
        }
    }

    fn inner(revision: u64) -> Self {
        Self { revision: Number(revision), ..Self::default() }
    }
}

#[derive(Debug, Serialize)]
struct PairJson {
    key: Blob,
    #[serde(skip_serializing_if = "Number::is_default")]
    create_revision: Unsigned,
    mod_revision: Unsigned,
    #[serde(skip_serializing_if = "Number::is_default")]
    version: Unsigned,
    #[serde(skip_serializing_if = "is_empty")]
    value: Blob,
    #[serde(skip_serializing_if = "Number::is_default")]
    lease: Number<i64>,
}

fn is_empty(blob: &Blob) -> bool {
    blob.0.is_empty()
}

fn is_false(flag: &bool) -> bool {
    !flag
}

impl From<&KeyValue> for PairJson {
    fn from(pair: &KeyValue) -> Self {
        Self {
            key: Blob(pair.key.clone()),
            create_revision: Number(pair.create_revision),
            mod_revision: Number(pair.mod_revision),
            version: Number(pair.version),
            value: Blob(pair.value.clone()),
            lease: Number(pair.lease),
        }
    }
}

fn pairs(pairs: &[KeyValue]) -> Vec<PairJson> {
    pairs.iter().map(PairJson::from).collect()
}

/// A watch event in etcd's format, in which a put has no `type`.
#[derive(Debug, Serialize)]
pub(in crate::http::gateway) struct EventJson {
    #[serde(rename = "type", skip_serializing_if = "Option::is_none")]
    kind: Option<&'static str>,
    kv: PairJson,
    #[serde(skip_serializing_if = "Option::is_none")]
    prev_kv: Option<PairJson>,
}

impl From<&WatchEvent> for EventJson {
    fn from(event: &WatchEvent) -> Self {
        Self {
            kind: event.is_delete.then_some("DELETE"),
            kv: PairJson::from(&event.kv),
            prev_kv: event.prev_kv.as_ref().map(PairJson::from),
        }
    }
}

#[derive(Debug, Serialize)]
pub(super) struct RangeResponseJson {
    header: HeaderJson,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    kvs: Vec<PairJson>,
    #[serde(skip_serializing_if = "is_false")]
    more: bool,
    #[serde(skip_serializing_if = "Number::is_default")]
    count: Unsigned,
}

impl RangeResponseJson {
    pub(super) fn new(header: HeaderJson, response: &RangeResponse) -> Self {
        let &RangeResponse { more, count, ref kvs, .. } = response;
        Self { header, kvs: pairs(kvs), more, count: Number(count) }
    }
}

#[derive(Debug, Serialize)]
pub(super) struct PutResponseJson {
    header: HeaderJson,
    #[serde(skip_serializing_if = "Option::is_none")]
    prev_kv: Option<PairJson>,
}

impl PutResponseJson {
    pub(super) fn new(header: HeaderJson, response: &PutResponse) -> Self {
        Self { header, prev_kv: response.prev_kv.as_ref().map(PairJson::from) }
    }
}

#[derive(Debug, Serialize)]
pub(super) struct DeleteRangeResponseJson {
    header: HeaderJson,
    #[serde(skip_serializing_if = "Number::is_default")]
    deleted: Unsigned,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    prev_kvs: Vec<PairJson>,
}

impl DeleteRangeResponseJson {
    pub(super) fn new(header: HeaderJson, response: &DeleteRangeResponse) -> Self {
        let DeleteRangeResponse { deleted, prev_kvs, .. } = response;
        Self { header, deleted: Number(*deleted), prev_kvs: pairs(prev_kvs) }
    }
}

/// The response to a compaction, and to the revocation of a lease.
#[derive(Debug, Serialize)]
pub(super) struct EmptyResponseJson {
    pub(super) header: HeaderJson,
}

#[derive(Debug, Serialize)]
pub(super) struct TxnResponseJson {
    header: HeaderJson,
    #[serde(skip_serializing_if = "is_false")]
    succeeded: bool,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    responses: Vec<ResponseJson>,
}

/// The response to one operation of a transaction, under the operation's name.
#[derive(Debug, Serialize)]
enum ResponseJson {
    #[serde(rename = "response_range")]
    Range(RangeResponseJson),
    #[serde(rename = "response_put")]
    Put(PutResponseJson),
    #[serde(rename = "response_delete_range")]
    DeleteRange(DeleteRangeResponseJson),
    #[serde(rename = "response_txn")]
    Txn(TxnResponseJson),
}

impl From<&TxnOperationResponse> for ResponseJson {
    fn from(response: &TxnOperationResponse) -> Self {
        match response {
            TxnOperationResponse::Range(response) => {
                let header = HeaderJson::inner(response.revision);
                Self::Range(RangeResponseJson::new(header, response))
            }
            TxnOperationResponse::Put(response) => {
                let header = HeaderJson::inner(response.revision);
                Self::Put(PutResponseJson::new(header, response))
            }
            TxnOperationResponse::DeleteRange(response) => {
                let header = HeaderJson::inner(response.revision);
                Self::DeleteRange(DeleteRangeResponseJson::new(header, response))
            }
            TxnOperationResponse::Txn(response) => {
                let header = HeaderJson::inner(response.revision);
                Self::Txn(TxnResponseJson::new(header, response))
            }
        }
    }
}

impl TxnResponseJson {
    pub(super) fn new(header: HeaderJson, response: &TxnResponse) -> Self {
        let responses = response.responses.iter().map(ResponseJson::from).collect();
        Self { header, succeeded: response.succeeded, responses }
    }
}

#[derive(Debug, Serialize)]
pub(super) struct MemberListResponseJson<'a> {
    header: HeaderJson,
    members: Vec<MemberJson<'a>>,
}

/// A member, with etcd's field names.
#[derive(Debug, Serialize)]
struct MemberJson<'a> {
    #[serde(rename = "ID")]
    id: Unsigned,
    name: &'a str,
    #[serde(rename = "peerURLs")]
    peer_urls: [&'a str; 1],
    #[serde(rename = "clientURLs", skip_serializing_if = "Vec::is_empty")]
    client_urls: Vec<&'a str>,
    #[serde(rename = "isLearner", skip_serializing_if = "is_false")]
    is_learner: bool,
}

impl<'a> MemberListResponseJson<'a> {
    pub(super) fn new(header: HeaderJson, members: &'a [Member]) -> Self {
        let member = |member: &'a Member| MemberJson {
            id: Number(member.id),
            name: &member.name,
            peer_urls: [&member.peer_addr],
            client_urls: Some(&member.client_addr[..])
                .filter(|address| !address.is_empty())
                .into_iter()
                .collect(),
            is_learner: member.role != MemberRole::Voter,
        };
        Self { header, members: members.iter().map(member).collect() }
    }
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct StatusResponseJson<'a> {
    header: HeaderJson,
    version: &'a str,
    db_size: Unsigned,
    #[serde(skip_serializing_if = "Number::is_default")]
    leader: Unsigned,
    raft_index: Unsigned,
    raft_term: Unsigned,
    raft_applied_index: Unsigned,
    #[serde(skip_serializing_if = "is_false")]
    is_learner: bool,
}

impl<'a> StatusResponseJson<'a> {
    pub(super) fn new(header: HeaderJson, status: &'a NodeStatus) -> Self {
        Self {
            header,
            version: &status.version,
            db_size: Number(status.db_size_bytes),
            leader: Number(status.leader_id.unwrap_or(0)),
            raft_index: Number(status.last_log_index),
            raft_term: Number(status.term),
            raft_applied_index: Number(status.applied_index),
            is_learner: status.role == NodeRole::Learner,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::ClusterId;

    fn header() -> HeaderJson {
        let gauges = NodeHeader { cluster_id: ClusterId(5 << 64), node_id: 1, term: 2 };
        HeaderJson::new(&gauges, 9)
    }

    const HEADER: &str =
        r#""header":{"cluster_id":"5","member_id":"1","revision":"9","raft_term":"2"}"#;

    #[test]
    fn responses_match_etcds_gateway() {
        let pair = KeyValue {
            key: "key".into(),
            value: "value".into(),
            create_revision: 2,
            mod_revision: 3,
            version: 2,
            lease: 0,
        };
        let written = r#"{"key":"a2V5","create_revision":"2","mod_revision":"3","version":"2","value":"dmFsdWU="}"#;
        let range = RangeResponse { revision: 9, kvs: vec![pair.clone()], more: true, count: 7 };
        let text = serde_json::to_string(&RangeResponseJson::new(header(), &range)).expect("text");
        assert_eq!(text, format!(r#"{{{HEADER},"kvs":[{written}],"more":true,"count":"7"}}"#));

        let txn = TxnResponse {
            revision: 9,
            succeeded: true,
            responses: vec![
                TxnOperationResponse::Put(PutResponse { revision: 9, prev_kv: None }),
                TxnOperationResponse::DeleteRange(DeleteRangeResponse {
                    revision: 9,
                    deleted: 1,
                    prev_kvs: vec![pair],
                }),
            ],
        };
        let text = serde_json::to_string(&TxnResponseJson::new(header(), &txn)).expect("text");
        let put = r#"{"response_put":{"header":{"revision":"9"}}}"#;
        let delete = format!(
            r#"{{"response_delete_range":{{"header":{{"revision":"9"}},"deleted":"1","prev_kvs":[{written}]}}}}"#
        );
        assert_eq!(text, format!(r#"{{{HEADER},"succeeded":true,"responses":[{put},{delete}]}}"#));
    }
}
