//! Removing compacted versions from the disk, in bounded steps.
//!
//! Compacting at revision C is a change like any other: from then on nobody reads below C. The
//! flusher removes the versions that are no longer needed, a few in each of its transactions, or in
//! transactions of their own when there is nothing to flush. Each step also writes
//! `CompactionProgress` into the `meta` table, so a restart continues where the last step ended.
//!
//! # How versions are found
//! A version can be removed at C when the next version of its key is at or below C, or when it is a
//! tombstone below C. Both can be seen at the *later* event. So a compaction walks `history` from
//! the last compaction to C: each version points to the one that it made obsolete. The work depends
//! on the changes since the last compaction, not on the amount of older data.
//!
//! Tombstones of staged deletes are in a table of their own, and are visited in revision order as
//! well. The walk never reaches a staged delete that is not completely written.
//!
//! A tombstone exactly at C stays, for watchers that start there. The next compaction begins at C
//! and removes it.
//!
//! The memory table is not touched: it holds only versions newer than those that are visited.

use std::ops::Bound;

use crate::storage::StorageError;
use crate::storage::layout::Table;
use crate::storage::layout::history::decode_history_record;
use crate::storage::layout::meta::CompactionProgress;
use crate::storage::layout::version::{REVISION_BYTES, decode_revision, encode_revision};
use crate::storage::state::records::tables::Tables;
use crate::storage::state::records::write::TableWriter;
use crate::types::Revision;

/// Versions looked at in a transaction that also writes changes, at least.
const STEP_BESIDE_A_FLUSH_MIN: usize = 1_000;
/// Versions looked at in a transaction of its own.
pub(crate) const STEP_ALONE: usize = 10_000;

/// How many versions are looked at in a transaction that also writes so many changes. Each version comes
/// with a revision, so these are more than are added: compacting keeps up with writes that never pause.
pub(crate) fn step_beside_a_flush(changes: usize) -> usize {
    changes.max(STEP_BESIDE_A_FLUSH_MIN)
}

/// One version on the way.
struct Seen {
    revision: Revision,
    key: bytes::Bytes,
    is_tombstone: bool,
    previous: Option<Revision>,
}

impl CompactionProgress {
    /// What is left to do for `compact_revision`: the progress to go on from; none when nothing.
    ///
    /// A target is always reached before the next is taken up, for what is done at the target
    /// itself (its tombstones stay) is not what is done below it.
    pub(crate) fn pending(self, compact_revision: u64) -> Option<Self> {
        if !self.complete {
            return Some(self);
        }
        let next = Self {
            target: compact_revision,
            cursor: Revision::new(self.target, 0),
            complete: false,
        };
        (self.target < compact_revision).then_some(next)
    }
}

/// Removes what `progress` leaves to remove, looking at `limit` versions at most. The versions at
/// or below its target must be in the tables.
pub(crate) fn compact_step(
    writer: &mut TableWriter<'_>,
    progress: CompactionProgress,
    limit: usize,
) -> Result<CompactionProgress, StorageError> {
    let seen = look(writer, progress, limit)?;
    let last = match seen.last() {
        Some(last) if seen.len() == limit => last.revision,
        _ => Revision::new(progress.target, u32::MAX),
    };
    for version in &seen {
        if let Some(previous) = version.previous {
            remove_version(writer, previous)?;
        }
        if version.is_tombstone && version.revision.main < progress.target {
            remove_tombstone(writer, version)?;
        }
    }
    let complete = seen.len() < limit;
    let cursor = Revision::new(last.main, last.sub.saturating_add(1));
    Ok(CompactionProgress { cursor, complete, ..progress })
}

/// The next versions up to the target.
fn look(
    writer: &TableWriter<'_>,
    progress: CompactionProgress,
    limit: usize,
) -> Result<Vec<Seen>, StorageError> {
    let tables: &Tables = writer.tables();
    let first = encode_revision(progress.cursor);
    let last = encode_revision(Revision::new(progress.target, u32::MAX));
    let bounds = (Bound::Included(&first[..]), Bound::Included(&last[..]));
    let range_of = |table| tables.table(table).range(writer.txn(), bounds);
    let mut history = range_of(Table::History)?.peekable();
    let mut staged = range_of(Table::Tombstones)?.peekable();
    let mut seen = Vec::with_capacity(limit.min(1_024));
    while seen.len() < limit {
        let is_staged = match (history.peek(), staged.peek()) {
            (Some(Ok((ours, _))), Some(Ok((other, _)))) => other < ours,
            (None, _) | (_, Some(Err(_))) => true,
            _ => false,
        };
        let next = if is_staged { staged.next() } else { history.next() };
        let Some(record) = next else { break };
        let (revision, bytes) = record?;
        let revision: &[u8; REVISION_BYTES] = revision.try_into().map_err(|_| {
            tables.broken(Table::History, format!("a key has {} bytes", revision.len()))
        })?;
        let record =
            decode_history_record(bytes).map_err(|error| tables.corrupt(Table::History, &error))?;
        seen.push(Seen {
            revision: decode_revision(revision),
            key: bytes::Bytes::copy_from_slice(record.key),
            is_tombstone: record.version.live.is_none(),
            previous: record.version.pointers.get(0),
        });
    }
    Ok(seen)
}

/// Removes a version, wherever it lies.
fn remove_version(writer: &mut TableWriter<'_>, revision: Revision) -> Result<(), StorageError> {
    let key = encode_revision(revision);
    if !writer.delete(Table::History, &key)? {
        writer.delete(Table::Tombstones, &key)?;
    }
    Ok(())
}

fn remove_tombstone(writer: &mut TableWriter<'_>, version: &Seen) -> Result<(), StorageError> {
    remove_version(writer, version.revision)?;
    let newest = writer.key_record(&version.key)?;
    if newest.is_some_and(|newest| newest.revision == version.revision) {
        writer.delete(Table::Keys, &version.key)?;
    }
    Ok(())
}
