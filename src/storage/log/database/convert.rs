//! Converts a running log to format 3.
//!
//! 1. A thread copies the entries into new segments while writes continue.
//! 2. The writer copies the rest between two batches.
//! 3. The writer removes the database, which commits the conversion.
//!
//! Until then the database is authoritative, and the next open removes the segments.

use std::sync::Arc;

use super::{DatabaseWriter, LogTables};
use crate::consensus::{RaftLogId, log_id_from_openraft};
use crate::failpoint::crash_point;
use crate::storage::log::log_core::LogCore;
use crate::storage::log::record::Record;
use crate::storage::log::recovered::Recovered;
use crate::storage::log::segments::{self, SegmentWriter, Segments};
use crate::storage::log::write::Write;
use crate::storage::names::DATABASE;
use crate::storage::{StorageError, StorageHooks, durable_file};

/// The size of the entries in one copied record.
const PAGE_BYTES: usize = 4 << 20;
/// How many passes the thread makes to catch up with concurrent writes.
const ROUNDS: usize = 3;

/// Performs step 1, and passes the segments to the writer. After a failure the log is unchanged.
pub(in crate::storage::log) fn prepare(
    core: &LogCore,
    tables: &LogTables,
    hooks: Arc<dyn StorageHooks>,
) -> Result<(), StorageError> {
    let copied = || {
        let segments = Segments::create(&core.path, core.options.segment_bytes, None)?;
        let mut target = SegmentWriter::start(segments, &core.fatal, hooks)?;
        for _ in 0..ROUNDS {
            // Half a page is not worth a sync of its own.
            let lacking = tables.size()?.1.saturating_sub(target.segments().sizes().1) as usize;
            for _ in 0..(lacking + PAGE_BYTES / 2) / PAGE_BYTES {
                core.lock().check_open()?;
                if copy_page(tables, &mut target, false)? {
                    break;
                }
            }
        }
        crash_point("log.copied");
        core.offer_successor(target)
    };
    copied().inspect_err(|_| {
        let _removed_at_next_open = segments::remove_all(&core.path);
    })
}

/// Performs steps 2 and 3. The log must not have lost entries.
pub(in crate::storage::log) fn finish(
    source: &mut DatabaseWriter,
    target: &mut SegmentWriter,
) -> Result<(), StorageError> {
    source.checkpoint()?;
    while !copy_page(&source.tables, target, true)? {}
    let directory = source.tables.environment().path();
    crash_point("log.before_conversion");
    durable_file::remove(&directory.join(DATABASE))?;
    durable_file::sync_directory(directory)?;
    crash_point("log.after_conversion");
    super::remove(directory)
}

/// Writes one record that brings `target` closer to the tables. Returns whether they are equal now.
fn copy_page(
    tables: &LogTables,
    target: &mut SegmentWriter,
    is_final: bool,
) -> Result<bool, StorageError> {
    let txn = tables.read()?;
    let Recovered { committed, purged, entries, .. } = tables.recover_in(&txn)?;
    let (first, end) = entries.map_or((0, 0), |(first, last)| (first, last.index + 1));
    // By Raft's log matching property, a copy is valid if its last entry is.
    let is_current = |id: RaftLogId| -> Result<bool, StorageError> {
        Ok((first..end).contains(&id.index)
            && tables.entries(&txn, id.index..id.index + 1, 0)?[0].log_id == id)
    };
    let (mut writes, mut last, next) = match target.segments().recovered().entries {
        Some((_, last)) if is_current(last)? => (Vec::new(), Some(last), last.index + 1),
        _ => (vec![Write::Truncate(0)], purged, first),
    };
    let page = tables.entries(&txn, next..end, PAGE_BYTES)?;
    drop(txn);
    let is_complete = next + page.len() as u64 == end;
    last = page.last().map(|entry| entry.log_id).or(last);
    writes.extend(purged.map(Write::Purge));
    writes.push(Write::Append(page));
    if is_complete && is_final {
        writes.extend(committed.map(Write::SaveCommitted));
        writes.push(Write::ClearLoss);
    }
    let mut record = Record::begin(Vec::new(), last.as_ref().map(log_id_from_openraft));
    for write in &writes {
        record.push(write);
    }
    target.write(&record)?;
    Ok(is_complete)
}
