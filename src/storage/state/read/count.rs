//! Counts the keys of a range. Only keys outside the known blocks are visited.

use std::mem;
use std::ops::ControlFlow;

use bytes::Bytes;

use super::view::View;
use crate::machine::{StateView as _, Visits};
use crate::storage::StorageError;
use crate::storage::state::memory::key_counts::{BLOCK_KEYS, Block};
use crate::types::KeyRange;

/// Returns how many keys of `range` exist at main revision `at`, unless `visits` ends it early.
pub(super) fn count(
    view: &View,
    range: &KeyRange,
    at: u64,
    visits: &Visits<'_>,
) -> Result<u64, StorageError> {
    let (mut total, gaps) = view.counts.count(range, at);
    let mut counted = Vec::new();
    for mut block in gaps {
        let gap = KeyRange::between(block.start.clone(), block.end.clone());
        view.scan(&gap, at, visits, &mut |key, _| {
            if block.keys == BLOCK_KEYS {
                let key = Bytes::copy_from_slice(key);
                let start = mem::replace(&mut block.start, key.clone());
                counted.push(Block { start, end: key, keys: mem::take(&mut block.keys) });
            }
            block.keys += 1;
            total += 1;
            ControlFlow::Continue(())
        })?;
        if visits.control_flow().is_break() {
            // Still cache the completed blocks, to speed up the next attempt.
            break;
        }
        counted.push(block);
    }
    if total >= BLOCK_KEYS {
        view.counts.add(counted, at);
    }
    debug_assert!(total >= 0, "the journal matches the blocks");
    Ok(total.unsigned_abs())
}
