//! Entry points for the fuzz targets of the gateway's JSON. Compiled only for them.

use serde::Deserialize;

use super::requests::{CompactionJson, DeleteRangeJson, PutJson, RangeJson, TxnJson, read};
use crate::machine;
use crate::types::{Operation, TxnRequest};

/// Parses a body as each kind of request and validates the result.
pub fn body(bytes: &[u8]) {
    fn parsed<'de, T: Deserialize<'de>>(bytes: &'de [u8]) -> Option<T> {
        read(bytes).ok()
    }
    // Any result is acceptable; only a panic is a failure.
    if let Some(range) = parsed::<RangeJson>(bytes) {
        let _ = machine::validate_range(&range.into());
    }
    let writes = [
        parsed::<PutJson>(bytes).map(|put| Operation::Put(put.into())),
        parsed::<DeleteRangeJson>(bytes).map(|delete| Operation::DeleteRange(delete.into())),
        parsed::<CompactionJson>(bytes).map(|compaction| Operation::Compact(compaction.into())),
        parsed::<TxnJson>(bytes).and_then(|txn| TxnRequest::try_from(txn).ok()).map(Operation::Txn),
    ];
    for operation in writes.into_iter().flatten() {
        let _ = machine::validate(&operation);
    }
}
