//! Writes and transactions whose response is too large to go through the log.
//!
//! ```text
//!   refused, nothing applied -> wait for room -> would the response fit?
//!       -> write without asking for pairs -> compute the response from the revision before
//! ```
//!
//! # What must stay true
//! - A response that exceeds the limit is refused before anything is written.
//! - After the write, every failure is reported as an unknown outcome.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::etcd::Api;
use crate::etcd::context::Context;
use crate::etcd::failure::{Failure, KEYS_VISITED, RESPONSE_BYTES};
use crate::service::WholeTxn;
use crate::types::limits::KEY_BYTES_MAX;
use crate::types::{
    DeleteRangeRequest, DeleteRangeResponse, KeyRange, Operation, OperationError,
    OperationResponse, PutRequest, RangeRequest, RequestError, TxnOperation, TxnOperationResponse,
    TxnRequest, TxnResponse,
};

/// A response, with the room that it takes if it is large.
pub(super) type Held = (OperationResponse, Option<OwnedSemaphorePermit>);

/// Applies a put, a delete or a transaction, whatever the size of its response.
pub(super) async fn execute(
    api: &Api,
    context: &Context,
    operation: Operation,
) -> Result<Held, Failure> {
    let caller = context.caller()?;
    // A signature names one write, which a refusal uses up.
    let again = (!operation.is_brief() && caller.signed.is_none()).then(|| operation.clone());
    let outcome = match operation {
        Operation::Txn(request) if request.is_read_only() => {
            let read = api.service.read_txn(caller, request, context.within).await;
            read.map(OperationResponse::Txn).map_err(Failure::from)
        }
        operation => api.write(context, operation).await,
    };
    match (outcome, again) {
        (Err(failure), Some(operation)) if is_cured(&failure, &operation) => {
            Box::pin(without_log(api, context, operation)).await
        }
        (outcome, _) => Ok((outcome?, None)),
    }
}

/// Returns whether an operation would not meet this failure if it asked for no pairs.
fn is_cured(failure: &Failure, operation: &Operation) -> bool {
    match failure.limit() {
        Some(RESPONSE_BYTES) => true,
        // A plain delete of any size is written in steps.
        Some(KEYS_VISITED) => matches!(operation, Operation::DeleteRange(_)),
        _ => false,
    }
}

async fn without_log(api: &Api, context: &Context, operation: Operation) -> Result<Held, Failure> {
    let room = Some(wait_for_room(&api.held_responses).await?);
    let (request, quiet) = split(operation).ok_or(Failure::OUTCOME_UNKNOWN)?;
    let (caller, bytes_max) = (context.caller()?, api.held_bytes_max());
    let evaluate = |request, after, bytes_max| {
        let read = WholeTxn { request, after, bytes_max };
        api.service.whole_txn(caller.clone(), read, context.within)
    };
    let expected = evaluate(request.clone(), None, bytes_max).await.map_err(beyond_held_limit)?;
    if matches!(quiet, Operation::Txn(_)) && request.is_read_only() {
        return Ok((OperationResponse::Txn(expected), room));
    }
    drop(expected);
    let _pin = api.service.pin_history(api.service.revision());
    let applied = api.write(context, quiet).await?;
    let before = applied.revision() - u64::from(has_written(&applied));
    // Other writes may have added to the response meanwhile.
    let whole = evaluate(request, Some(before), bytes_max.saturating_mul(2)).await;
    let whole = whole.ok().and_then(|whole| completed(applied, whole));
    Ok((whole.ok_or(Failure::OUTCOME_UNKNOWN)?, room))
}

/// Returns a transaction that yields the pairs of the response, and the operation without them.
fn split(operation: Operation) -> Option<(TxnRequest, Operation)> {
    let only = |operation| TxnRequest { success: vec![operation], ..TxnRequest::default() };
    let read = |range| only(TxnOperation::Range(RangeRequest::new(range)));
    Some(match operation {
        Operation::Put(put) => (
            read(KeyRange::single(put.key.clone())),
            Operation::Put(PutRequest { prev_kv: false, ..put }),
        ),
        Operation::DeleteRange(DeleteRangeRequest { range, .. }) => (
            read(range.clone()),
            Operation::DeleteRange(DeleteRangeRequest { range, prev_kv: false }),
        ),
        Operation::Txn(request) => {
            let mut quiet = request.clone();
            ask_for_no_pairs(&mut quiet);
            (request, Operation::Txn(quiet))
        }
        _ => return None,
    })
}

fn ask_for_no_pairs(request: &mut TxnRequest) {
    for operation in request.success.iter_mut().chain(&mut request.failure) {
        match operation {
            // It stays, because a wrong revision refuses the transaction.
            TxnOperation::Range(read) => {
                read.range = KeyRange::single(
                    read.range.key.slice(..read.range.key.len().min(KEY_BYTES_MAX)),
                );
                read.count_only = true;
            }
            TxnOperation::Put(put) => put.prev_kv = false,
            TxnOperation::DeleteRange(delete) => delete.prev_kv = false,
            TxnOperation::Txn(nested) => ask_for_no_pairs(nested),
        }
    }
}

fn has_written(response: &OperationResponse) -> bool {
    fn in_txn(response: &TxnResponse) -> bool {
        response.responses.iter().any(|response| match response {
            TxnOperationResponse::Range(_) => false,
            TxnOperationResponse::Put(_) => true,
            TxnOperationResponse::DeleteRange(delete) => delete.deleted > 0,
            TxnOperationResponse::Txn(nested) => in_txn(nested),
        })
    }
    match response {
        OperationResponse::DeleteRange(delete) => delete.deleted > 0,
        OperationResponse::Txn(response) => in_txn(response),
        _ => true,
    }
}

/// Adds the pairs of `whole`, the response to the transaction of [`split`], to what was applied.
fn completed(applied: OperationResponse, mut whole: TxnResponse) -> Option<OperationResponse> {
    if let OperationResponse::Txn(applied) = &applied {
        let is_same = (applied.revision, applied.succeeded) == (whole.revision, whole.succeeded);
        return is_same.then_some(OperationResponse::Txn(whole));
    }
    let Some(TxnOperationResponse::Range(mut before)) = whole.responses.pop() else { return None };
    match applied {
        OperationResponse::Put(mut put) => {
            put.prev_kv = before.kvs.pop();
            Some(OperationResponse::Put(put))
        }
        OperationResponse::DeleteRange(delete) => {
            Some(OperationResponse::DeleteRange(DeleteRangeResponse {
                prev_kvs: before.kvs,
                ..delete
            }))
        }
        _ => None,
    }
}

/// Waits until there is room for one more large response.
pub(super) async fn wait_for_room(room: &Arc<Semaphore>) -> Result<OwnedSemaphorePermit, Failure> {
    Arc::clone(room).acquire_owned().await.map_err(|_closed| Failure::STOPPED)
}

/// Converts the error of a read whose response is in memory as a whole.
pub(super) fn beyond_held_limit(error: RequestError) -> Failure {
    match error {
        RequestError::Operation(OperationError::ResponseTooLarge { max }) => {
            Failure::too_large(max)
        }
        other => other.into(),
    }
}
