//! Sends the requests that have one response.

use std::time::Duration;

use chainfire::Client;
use chainfire::client::{Error, Failure};
use chainfire::types::{
    DeleteRangeRequest, LeaseId, OperationError, PutRequest, RangeRequest, TxnOperationResponse,
    TxnRequest,
};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::output::{Pair, pair};

#[derive(Deserialize)]
pub enum Call {
    Put(PutRequest),
    DeleteRange(DeleteRangeRequest),
    Range(RangeRequest),
    Txn(TxnRequest),
    /// A lease, and its TTL in seconds.
    Grant(LeaseId, u64),
    Revoke(LeaseId),
    Compact(u64),
}

/// Returns the fields of a `Reply` or of a `Failure` in `history.py`.
pub async fn send(client: &Client, call: Call) -> Value {
    let outcome = try_send(client, call).await;
    outcome.unwrap_or_else(|error| json!({"cause": cause(&error), "text": error.to_string()}))
}

async fn try_send(client: &Client, call: Call) -> Result<Value, Error> {
    let mut succeeded = true;
    let (revision, responses) = match call {
        Call::Put(request) => {
            let put = client.put(request.key, request.value).lease(request.lease);
            let response = if request.prev_kv { put.prev_kv() } else { put }.await?;
            (response.revision, vec![TxnOperationResponse::Put(response)])
        }
        Call::DeleteRange(request) => {
            let delete = client.delete_range(request.range);
            let response = if request.prev_kv { delete.prev_kv() } else { delete }.await?;
            (response.revision, vec![TxnOperationResponse::DeleteRange(response)])
        }
        Call::Range(request) => {
            let read = client.range(request.range).limit(request.limit).revision(request.revision);
            let response = if request.serializable { read.serializable() } else { read }.await?;
            (response.revision, vec![TxnOperationResponse::Range(response)])
        }
        Call::Txn(request) => {
            let response = client.txn(request.into()).await?;
            succeeded = response.succeeded;
            (response.revision, response.responses)
        }
        Call::Grant(id, ttl_s) => {
            (client.leases().grant(Duration::from_secs(ttl_s)).id(id).await?.revision, Vec::new())
        }
        Call::Revoke(id) => (client.leases().revoke(id).await?, Vec::new()),
        Call::Compact(revision) => (client.compact(revision).await?.revision, Vec::new()),
    };
    let results = Vec::from_iter(responses.iter().map(result));
    Ok(json!({"revision": revision, "succeeded": succeeded, "results": results}))
}

/// Returns the count, the pairs, and whether there are more.
fn result(response: &TxnOperationResponse) -> (u64, Vec<Pair>, bool) {
    let (count, pairs, more) = match response {
        TxnOperationResponse::Range(range) => (range.count, range.kvs.as_slice(), range.more),
        TxnOperationResponse::Put(put) => (0, put.prev_kv.as_slice(), false),
        TxnOperationResponse::DeleteRange(it) => (it.deleted, it.prev_kvs.as_slice(), false),
        TxnOperationResponse::Txn(_) => unreachable!("the workload nests no transactions"),
    };
    (count, pairs.iter().map(pair).collect(), more)
}

fn cause(error: &Error) -> &'static str {
    match error {
        Error::Unknown { .. } | Error::Applied { .. } => "UNKNOWN",
        Error::Failed(Failure::Operation(OperationError::Compacted { .. })) => "COMPACTED",
        Error::Failed(Failure::Operation(OperationError::LeaseNotFound { .. })) => "NO_LEASE",
        Error::Failed(
            Failure::Unavailable { .. }
            | Failure::Overloaded
            | Failure::Operation(OperationError::DeleteUnderWay { .. }),
        ) => "NOT_APPLIED",
        Error::Failed(_) => "UNEXPECTED",
    }
}
