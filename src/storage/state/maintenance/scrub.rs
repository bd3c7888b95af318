//! The scrub: a slow background pass over all stored data. It finds corruption before the data is
//! needed, and before a second member is corrupt too.
//!
//! Its thread first [warms up](super::warm_up) the page cache. It then runs passes with a pause
//! after each. A pass covers the pages of LMDB's file, the log, and every record of every table. The
//! tables are read in slices, with no transaction open in between, so the scrub does not keep pages
//! from being reused. It is rate limited to leave the disk and the processor to other work.
//!
//! In addition to the checks of every read, it verifies that:
//! - the parts that no record's checksum covers (meta, branch and free pages, and the headers of
//!   leaves) are consistent, as [`pages`](crate::storage::pages) describes;
//! - the newest version of every key is in the history, and no later one is;
//! - every table has as many records as were written.
//!
//! # On failure
//! Corruption in the state is reported to the hooks, as for any read, and ends the pass. The log
//! reports its own corruption. An I/O error is logged, and the next pass tries again.

use std::ops::Bound;
use std::sync::{Arc, Weak};
use std::thread::JoinHandle;
use std::time::Duration;

use super::warm_up::{bytes_to_read, warm_up};
use crate::clock;
use crate::runtime::panic_point;
use crate::storage::StorageError;
use crate::storage::layout::pack::StoredVersion;
use crate::storage::layout::version::encode_revision;
use crate::storage::layout::{Table, TableId};
use crate::storage::state::records::tables::{TableReader, Tables};
use crate::storage::state::shared::state_core::StateCore;
use crate::types::Revision;

const NAME: &str = "state-scrub";
/// The delay before the first pass.
const INITIAL_DELAY: Duration = Duration::from_millis(500);
/// The approximate number of bytes that are read in one transaction.
const SLICE_BYTES: usize = 256 << 10;

/// Starts the thread, or returns `None` if it would have nothing to do.
pub(crate) fn spawn(core: Arc<StateCore>) -> Result<Option<JoinHandle<()>>, StorageError> {
    if !is_enabled(&core) && bytes_to_read(&core) == 0 {
        return Ok(None);
    }
    core.spawn(NAME, run).map(Some)
}

fn is_enabled(core: &StateCore) -> bool {
    core.options().scrub_bytes_per_second > 0
}

fn run(core: &StateCore) {
    warm_up(core);
    if !is_enabled(core) {
        return;
    }
    let mut pause = INITIAL_DELAY.min(core.options().scrub_pause);
    while core.pause_scrub(pause) {
        pause = core.options().scrub_pause;
        panic_point();
        let started = clock::monotonic();
        match pass(core) {
            Ok(Pass::Complete) => core.hooks().scrub_completed(started.elapsed().as_secs_f64()),
            Ok(Pass::Stopped) => return,
            Err(error) => tracing::error!(%error, "a scrub of the state was interrupted"),
        }
    }
}

/// How a pass ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Pass {
    Complete,
    Stopped,
}

fn pass(core: &StateCore) -> Result<Pass, StorageError> {
    // LMDB trusts its pages, so check them before it traverses them to read the records.
    // The records come last, because reads verify those that are in use.
    for check in [pages, log, |core: &StateCore| in_slices(core, records)] {
        if check(core)? == Pass::Stopped {
            return Ok(Pass::Stopped);
        }
    }
    let reader = core.head().tables.read()?;
    reader.tables().check_counts(reader.txn())?;
    Ok(Pass::Complete)
}

fn pages(core: &StateCore) -> Result<Pass, StorageError> {
    in_slices(core, |tables, cursor| tables.environment().check_pages(cursor, SLICE_BYTES))
}

/// Calls `slice` until it returns `None`. Each call advances the cursor and returns the number of
/// bytes read. Starts over if the tables are replaced meanwhile.
pub(crate) fn in_slices<C: Default>(
    core: &StateCore,
    slice: impl Fn(&Arc<Tables>, &mut C) -> Result<Option<usize>, StorageError>,
) -> Result<Pass, StorageError> {
    let mut cursor = C::default();
    let mut read = Weak::new();
    loop {
        let tables = Arc::clone(&core.head().tables);
        if !read.ptr_eq(&Arc::downgrade(&tables)) {
            cursor = C::default();
            read = Arc::downgrade(&tables);
        }
        let outcome = slice(&tables, &mut cursor);
        // The files of a replaced epoch are removed, so its errors say nothing about the state.
        if !Arc::ptr_eq(&tables, &core.head().tables) {
            continue;
        }
        let Some(bytes) = outcome? else { return Ok(Pass::Complete) };
        // Do not keep the tables open while sleeping, because they may be replaced.
        drop(tables);
        if !throttle(core, bytes) {
            return Ok(Pass::Stopped);
        }
    }
}

/// The position of the pass over the records.
#[derive(Debug, Default)]
struct RecordCursor {
    /// An index into [`TableId::ALL`].
    table_id: usize,
    /// The last key read from that table.
    key: Option<Vec<u8>>,
}

/// Reads the next slice of records and returns its size, or `None` after the last table.
fn records(tables: &Arc<Tables>, cursor: &mut RecordCursor) -> Result<Option<usize>, StorageError> {
    let Some(&table_id) = TableId::ALL.get(cursor.table_id) else { return Ok(None) };
    let reader = tables.read()?;
    let after = cursor.key.take();
    let bounds = (after.as_deref().map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded);
    let table = tables.at(table_id);
    let slice = match table_id {
        TableId::Of(Table::History | Table::Tombstones) => {
            let first = after.as_deref().map(|key| tables.decode_revision(key)).transpose()?;
            let removed = tables.meta(reader.txn())?.compaction.target;
            let versions = table.versions(reader.txn(), first.unwrap_or_default(), true)?;
            let versions =
                versions.filter(|it| !it.as_ref().is_ok_and(|it| Some(it.revision) == first));
            read_slice(versions.map(|version| {
                let version = version?;
                check_key_of(&reader, &version, removed)?;
                Ok((encode_revision(version.revision), version.stored.len()))
            }))?
        }
        TableId::Of(Table::Keys) => read_slice(reader.key_records(bounds)?.map(|record| {
            let (key, body) = record?;
            reader.version(tables.decode_key(body)?.revision)?;
            Ok((key, body.len()))
        }))?,
        _ => {
            let records = table.range(reader.txn(), bounds)?.reading_ahead();
            read_slice(records.map(|record| record.map(|(key, body)| (key, body.len()))))?
        }
    };
    cursor.table_id += usize::from(slice.last_key.is_none());
    cursor.key = slice.last_key;
    Ok(Some(slice.bytes))
}

/// What one transaction has read.
struct Slice {
    bytes: usize,
    /// `None` at the end of the table.
    last_key: Option<Vec<u8>>,
}

/// Reads records, each given as its key and the length of its value, until a slice is full.
fn read_slice<K: AsRef<[u8]>>(
    records: impl Iterator<Item = Result<(K, usize), StorageError>>,
) -> Result<Slice, StorageError> {
    let mut bytes = 0;
    for record in records {
        let (key, value_bytes) = record?;
        bytes += key.as_ref().len() + value_bytes;
        if bytes >= SLICE_BYTES {
            return Ok(Slice { bytes, last_key: Some(key.as_ref().to_vec()) });
        }
    }
    Ok(Slice { bytes, last_key: None })
}

/// Fails if `keys` lacks a change that the history has. Up to the main revision `removed`,
/// compaction may have removed a key.
fn check_key_of(
    reader: &TableReader,
    version: &StoredVersion<'_>,
    removed: u64,
) -> Result<(), StorageError> {
    let Revision { main, sub } = version.revision;
    let newest = reader.key_record(version.key)?;
    if newest.map_or(main <= removed, |newest| newest.revision >= version.revision) {
        return Ok(());
    }
    Err(reader.tables().broken(Table::Keys, format!("it lacks the change {main}.{sub}")))
}

fn log(core: &StateCore) -> Result<Pass, StorageError> {
    let Some(log) = core.scrubbed_log() else { return Ok(Pass::Complete) };
    match log.verify_all(&|bytes| throttle(core, bytes)) {
        Ok(true) => Ok(Pass::Complete),
        Ok(false) => Ok(Pass::Stopped),
        // A corrupt log has already reported a fatal error, so the node is stopping.
        Err(error) => error.downcast::<StorageError>().map_or(Ok(Pass::Stopped), Err),
    }
}

/// Reports the bytes read, and sleeps to keep to the rate limit. Returns false if the scrub must
/// stop.
fn throttle(core: &StateCore, bytes: usize) -> bool {
    core.hooks().scrubbed(bytes as u64);
    let rate = core.options().scrub_bytes_per_second as f64;
    core.pause_scrub(Duration::from_secs_f64(bytes as f64 / rate))
}
