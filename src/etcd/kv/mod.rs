//! etcd's KV service: reads and writes of keys.

mod oversized;
mod range;
mod stream;

pub(super) use range::range;
pub(super) use stream::range_stream;

use std::time::Duration;

use tokio::time::sleep;

use super::api::{to_i64, to_usize};
use super::context::Context;
use super::convert::{key_range, pair, request_of_put, request_of_txn, response_of_txn, to_u64};
use super::message::Framed;
use super::wire::etcdserverpb::{
    CompactionRequest, CompactionResponse, DeleteRangeRequest, DeleteRangeResponse, PutRequest,
    PutResponse, TxnRequest,
};
use super::{Api, failure::Failure};
use crate::types::{self, CompactRequest, Operation, OperationResponse};
use oversized::execute;

/// How often a physical compaction polls for its completion.
const PHYSICAL_POLL: Duration = Duration::from_millis(20);

pub(super) async fn put(
    api: &Api,
    context: &Context,
    request: PutRequest,
) -> Result<Framed, Failure> {
    let operation = Operation::Put(request_of_put(request)?);
    let (OperationResponse::Put(put), permit) = execute(api, context, operation).await? else {
        return Err(Failure::OUTCOME_UNKNOWN);
    };
    let response = PutResponse { header: api.header(put.revision), prev_kv: put.prev_kv.map(pair) };
    Ok(Framed::with_permit(&response, permit))
}

pub(super) async fn delete_range(
    api: &Api,
    context: &Context,
    request: DeleteRangeRequest,
) -> Result<Framed, Failure> {
    let DeleteRangeRequest { key, range_end, prev_kv } = request;
    let request = types::DeleteRangeRequest { range: key_range(key, range_end)?, prev_kv };
    let executed = execute(api, context, Operation::DeleteRange(request)).await?;
    let (OperationResponse::DeleteRange(delete), permit) = executed else {
        return Err(Failure::OUTCOME_UNKNOWN);
    };
    let response = DeleteRangeResponse {
        header: api.header(delete.revision),
        deleted: to_i64(delete.deleted),
        prev_kvs: delete.prev_kvs.into_iter().map(pair).collect(),
    };
    Ok(Framed::with_permit(&response, permit))
}

pub(super) async fn txn(
    api: &Api,
    context: &Context,
    request: TxnRequest,
) -> Result<Framed, Failure> {
    let request = request_of_txn(request, to_usize(api.config.txn_operations_max))?;
    let (OperationResponse::Txn(txn), permit) =
        execute(api, context, Operation::Txn(request)).await?
    else {
        return Err(Failure::OUTCOME_UNKNOWN);
    };
    Ok(Framed::with_permit(&response_of_txn(api.header(txn.revision), txn), permit))
}

/// Compacts the history, and responds once the compaction is applied. With `physical`, it also
/// waits until the history has been removed from this node's disk.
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
