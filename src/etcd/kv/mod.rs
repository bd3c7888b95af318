//! Reads and writes of keys.

mod whole;

pub(super) use whole::{range, range_stream};

use std::time::Duration;

use tokio::time::sleep;

use super::api::to_i64;
use super::context::Context;
use super::convert::{key_range, pair, request_of_put, request_of_txn, response_of_txn, to_u64};
use super::wire::etcdserverpb::{
    CompactionRequest, CompactionResponse, DeleteRangeRequest, DeleteRangeResponse, PutRequest,
    PutResponse, TxnRequest, TxnResponse,
};
use super::{Api, failure::Failure};
use crate::types::{self, CompactRequest, Operation, OperationResponse};

/// How often a physical compaction looks whether it is done.
const PHYSICAL_POLL: Duration = Duration::from_millis(20);

pub(super) async fn put(
    api: &Api,
    context: &Context,
    request: PutRequest,
) -> Result<PutResponse, Failure> {
    match api.write(context, Operation::Put(request_of_put(request)?)).await? {
        OperationResponse::Put(response) => Ok(PutResponse {
            header: api.header(response.revision),
            prev_kv: response.prev_kv.map(pair),
        }),
        _ => Err(Failure::OUTCOME_UNKNOWN),
    }
}

pub(super) async fn delete_range(
    api: &Api,
    context: &Context,
    request: DeleteRangeRequest,
) -> Result<DeleteRangeResponse, Failure> {
    let DeleteRangeRequest { key, range_end, prev_kv } = request;
    let request = types::DeleteRangeRequest { range: key_range(key, range_end)?, prev_kv };
    match api.write(context, Operation::DeleteRange(request)).await? {
        OperationResponse::DeleteRange(response) => Ok(DeleteRangeResponse {
            header: api.header(response.revision),
            deleted: to_i64(response.deleted),
            prev_kvs: response.prev_kvs.into_iter().map(pair).collect(),
        }),
        _ => Err(Failure::OUTCOME_UNKNOWN),
    }
}

pub(super) async fn txn(
    api: &Api,
    context: &Context,
    request: TxnRequest,
) -> Result<TxnResponse, Failure> {
    let request = request_of_txn(request)?;
    let response = if request.is_read_only() {
        api.service.read_txn(context.caller()?, request, context.within).await?
    } else {
        match api.write(context, Operation::Txn(request)).await? {
            OperationResponse::Txn(response) => response,
            _ => return Err(Failure::OUTCOME_UNKNOWN),
        }
    };
    Ok(response_of_txn(api.header(response.revision), response))
}

/// Answers when the compaction is ordered. With `physical`, it waits until the history has left this
/// node's disk.
pub(super) async fn compact(
    api: &Api,
    context: &Context,
    request: CompactionRequest,
) -> Result<CompactionResponse, Failure> {
    let compact = CompactRequest { revision: to_u64(request.revision) };
    match api.write(context, Operation::Compact(compact)).await? {
        OperationResponse::Compact(response) => {
            while request.physical && api.service.is_compacting() {
                sleep(PHYSICAL_POLL).await;
            }
            Ok(CompactionResponse { header: api.header(response.revision) })
        }
        _ => Err(Failure::OUTCOME_UNKNOWN),
    }
}
