//! The state machine: its semantics, random histories against a model, and the golden bytes of
//! commands and responses.

mod access;
mod bounded;
mod compaction;
mod golden_cluster;
mod golden_command;
mod imports;
mod leases;
mod limits;
mod members;
mod node_registry;
mod prepared;
mod properties;
mod puts_and_deletes;
mod ranges;
mod sessions;
mod signatures;
mod storage_errors;
mod store_records;
mod times;
mod txns;

use chainfire::machine::{StoredResponse, range};
use chainfire::types::{
    DeleteRangeResponse, KeyRange, OperationError, OperationResponse, PutResponse, RangeRequest,
    RangeResponse, TxnResponse,
};

use crate::support::memory_view::MemoryView;

/// A store with these pairs, put in this order from revision 2 on.
fn store_of(pairs: &[(&'static str, &'static str)]) -> MemoryView {
    let mut store = MemoryView::new();
    for (key, value) in pairs {
        store.execute(crate::support::requests::put(key, value)).unwrap();
    }
    store
}

fn read(store: &MemoryView, request: &RangeRequest) -> Result<RangeResponse, OperationError> {
    let Ok(response) = range(store, request);
    response
}

fn read_all(store: &MemoryView) -> RangeResponse {
    read(store, &RangeRequest::new(KeyRange::all())).unwrap()
}

fn keys(response: &RangeResponse) -> Vec<&str> {
    response.kvs.iter().map(|pair| std::str::from_utf8(&pair.key).unwrap()).collect()
}

fn put_response(response: StoredResponse) -> PutResponse {
    match response {
        Ok(OperationResponse::Put(response)) => response,
        other => panic!("not the response to a put: {other:?}"),
    }
}

fn delete_response(response: StoredResponse) -> DeleteRangeResponse {
    match response {
        Ok(OperationResponse::DeleteRange(response)) => response,
        other => panic!("not the response to a delete: {other:?}"),
    }
}

fn txn_response(response: StoredResponse) -> TxnResponse {
    match response {
        Ok(OperationResponse::Txn(response)) => response,
        other => panic!("not the response to a transaction: {other:?}"),
    }
}
