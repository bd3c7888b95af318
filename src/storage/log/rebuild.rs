//! Replaces an unrecoverable log with an empty one that starts after the last applied entry.
//!
//! The state contains everything up to its last applied entry. Later acknowledged entries are lost,
//! and the log records that ([`LogStore::lost`](super::LogStore::lost)). The vote is stored
//! separately and is kept. The caller must ensure that another member can provide the lost entries.
//!
//! Corruption is usually found by a read in a running node, which cannot repair it and stops.
//! Before it stops, it writes `DAMAGED` into the log's directory. The next start then replaces the
//! log immediately, instead of failing at the same read.

use std::path::Path;

use super::options::LogOptions;
use super::recovered::LostRecord;
use super::segments::{CONTROL_FILES, Segments, is_block_damage};
use super::vote::VoteSlots;
use crate::storage::names::DATABASE;
use crate::storage::{StorageError, durable_file};
use crate::types::LogId;

/// The marker file of a corrupt log. It holds the error message.
const DAMAGED: &str = "DAMAGED";

/// Marks the log in `directory` as corrupt if `error` indicates corruption that recovery would not
/// find by itself. Blocks.
pub(super) fn note_damage(directory: &Path, error: &StorageError) -> Result<(), StorageError> {
    if !error.is_damage() || is_block_damage(error) {
        return Ok(());
    }
    durable_file::replace(&directory.join(DAMAGED), error.to_string().as_bytes())
}

/// Fails if the log is marked as corrupt. Blocks.
pub(in crate::storage) fn check_undamaged(directory: &Path) -> Result<(), StorageError> {
    match durable_file::read(&directory.join(DAMAGED))? {
        None => Ok(()),
        Some(found) => Err(StorageError::Corrupt {
            what: "the log",
            path: directory.to_owned(),
            reason: String::from_utf8_lossy(&found).into_owned(),
        }),
    }
}

/// Returns whether a log that fails to open with this error can be rebuilt.
pub(crate) fn is_log_damage(error: &StorageError) -> bool {
    error.is_damage()
        || matches!(error, StorageError::Missing { path } if path.ends_with(CONTROL_FILES[0]))
}

/// Replaces the corrupt log in `directory` with an empty one that starts after `applied`. If a
/// crash interrupts this, the log is still rejected until the rebuild is repeated. Blocks.
///
/// # Errors
/// Both copies of the vote are corrupt, or an I/O operation fails.
pub(crate) fn rebuild(
    directory: &Path,
    applied: LogId,
    damage: &StorageError,
) -> Result<(), StorageError> {
    // Check the vote first, because the log must not be rebuilt without it.
    drop(VoteSlots::open(directory, false)?);
    note_damage(directory, damage)?;
    tracing::warn!(path = %directory.display(), "deleting the entries of the corrupt log");
    durable_file::remove(&directory.join(DATABASE))?;
    let lost = Some(LostRecord { last: None });
    Segments::create(directory, LogOptions::default().segment_bytes, Some(applied), lost)?;
    durable_file::remove(&directory.join(DAMAGED))?;
    durable_file::sync_directory(directory)
}
