//! Filling a new environment with the records of a snapshot file.
//!
//! Records are appended in bounded transactions, and the file is verified while it is read. Commits
//! do not wait for the disk: a separate thread syncs them while the next ones are made. So the
//! caller's final sync has little left to do, and the disk does not receive gigabytes in one burst.
//!
//! # On failure
//! The environment is useless, and the caller removes it. A failed sync is reported as an error
//! here, because the system reports it only once.

use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};

use crate::runtime::side_by_side;
use crate::storage::StorageError;
use crate::storage::layout::Table;
use crate::storage::migrate::records;
use crate::storage::snapshot::SnapshotFile;
use crate::storage::state::records::backfill::BackfillIndex;
use crate::storage::state::records::tables::Tables;
use crate::storage::state::records::write::TableWriter;
use crate::storage::state::shared::space::check_fits;

/// Bytes of records in one transaction, at most (and one chunk).
const TRANSACTION_BYTES_MAX: usize = 4 << 20;
const THREAD_NAME: &str = "state-fill-sync";

/// Appends every record of `file` for which `takes` returns true, but no more than about
/// `history_bytes` of its history. Returns where the rest of the history is. The caller syncs what it
/// adds. Blocks.
pub(crate) fn fill(
    tables: &Arc<Tables>,
    file: &SnapshotFile,
    history_bytes: usize,
    takes: impl FnMut(Table, &[u8], &[u8]) -> Result<bool, StorageError>,
) -> Result<BackfillIndex, StorageError> {
    // One that waits is enough: a sync takes along whatever was committed before it began.
    let (committed, commits) = sync_channel(1);
    let append = move || append_all(tables, file, history_bytes, takes, &committed);
    let (filled, synced) = side_by_side(THREAD_NAME, append, move || sync_along(tables, &commits))
        .map_err(|source| StorageError::Thread { name: THREAD_NAME, source })?;
    let left = filled?;
    synced.map(|()| left)
}

/// Syncs after each commit that it hears of, until there are no more.
fn sync_along(tables: &Tables, commits: &Receiver<()>) -> Result<(), StorageError> {
    while commits.recv().is_ok() {
        tables.environment().sync()?;
    }
    Ok(())
}

fn append_all(
    tables: &Arc<Tables>,
    file: &SnapshotFile,
    history_bytes: usize,
    mut takes: impl FnMut(Table, &[u8], &[u8]) -> Result<bool, StorageError>,
    committed: &SyncSender<()>,
) -> Result<BackfillIndex, StorageError> {
    let mut reader = file.reader()?;
    let mut writer = TableWriter::begin(tables)?;
    let mut left = BackfillIndex::default();
    let (mut bytes, mut history_bytes_taken) = (0, 0);
    while let Some(mut chunk) = reader.next_chunk().map_err(|source| file.error(source))? {
        let table = chunk.table;
        if table == Table::History {
            if history_bytes_taken >= history_bytes {
                left.push(file, chunk)?;
                continue;
            }
            history_bytes_taken += chunk.raw_bytes();
        }
        while let Some((key, value)) = file.next_record(&mut chunk)? {
            let Some(value) = records::of_snapshot(file, table, key, value)? else { continue };
            if takes(table, key, &value)? {
                writer.append(table, key, &value)?;
                bytes += key.len() + value.len();
            }
        }
        if bytes >= TRANSACTION_BYTES_MAX {
            // Pages take up to twice the bytes of their records.
            let (environment, pages_bytes) = (tables.environment(), 2 * bytes as u64);
            check_fits(environment.path(), pages_bytes, environment.file_bytes()?)?;
            writer.commit()?;
            // Full or gone: it will sync this one as well, or has failed, which is seen at the end.
            let _ = committed.try_send(());
            writer = TableWriter::begin(tables)?;
            bytes = 0;
        }
    }
    writer.commit()?;
    Ok(left)
}
