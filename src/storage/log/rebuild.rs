//! Replacing a log that cannot be recovered by an empty one that begins behind the state.
//!
//! The state contains everything up to its last applied entry. Acknowledged entries after it are
//! lost, and the log remembers that ([`LogStore::lost`](super::LogStore::lost)). The vote is stored
//! separately and stays. The caller makes sure that another member can provide the lost
//! entries.
//!
//! Damage is mostly found while a node runs and can do nothing about it: a read fails, and the node
//! stops. Before it stops, it writes `DAMAGED` into the log's directory. So the next start replaces
//! the log at once, and does not fail at the same read again.

use std::path::Path;

use super::database;
use super::options::LogOptions;
use super::segments::{Segments, is_block_damage};
use super::vote::VoteSlots;
use crate::storage::names::DATABASE;
use crate::storage::{StorageError, durable_file};
use crate::types::LogId;

/// Says that damage was found, and which.
const DAMAGED: &str = "DAMAGED";

/// Marks the log in `directory` if `error` is damage, unless recovery will find that itself. Blocks.
pub(super) fn note_damage(directory: &Path, error: &StorageError) -> Result<(), StorageError> {
    if !error.is_damage() || is_block_damage(error) {
        return Ok(());
    }
    durable_file::replace(&directory.join(DAMAGED), error.to_string().as_bytes())
}

/// Refuses a log in which damage was found before. Blocks.
pub(super) fn check_undamaged(directory: &Path) -> Result<(), StorageError> {
    match durable_file::read(&directory.join(DAMAGED))? {
        None => Ok(()),
        Some(found) => Err(StorageError::Corrupt {
            what: "the log",
            path: directory.to_owned(),
            reason: String::from_utf8_lossy(&found).into_owned(),
        }),
    }
}

/// Whether a log that does not open for this reason can be made anew.
pub(crate) fn is_log_damage(error: &StorageError) -> bool {
    let database_is_gone =
        |error: &_| matches!(error, StorageError::Missing { path } if path.ends_with(DATABASE));
    error.is_damage() || database_is_gone(error)
}

/// Replaces the damaged log in `directory` by an empty one that begins behind `applied`. Blocks. After
/// a crash in between the log is refused as before, until this is done again.
///
/// # Errors
/// Neither copy of the vote is whole; the disk fails.
pub(crate) fn rebuild(
    directory: &Path,
    map_bytes: u64,
    applied: LogId,
    damage: &StorageError,
) -> Result<(), StorageError> {
    // The vote first: without it nothing may be made of the rest.
    drop(VoteSlots::open(directory, false)?);
    note_damage(directory, damage)?;
    let options = LogOptions { map_bytes, ..LogOptions::default() };
    if database::is_in_use(directory)? {
        database::recreate(directory, &options, applied)?;
    } else {
        Segments::create(directory, options.segment_bytes, Some(applied))?;
    }
    durable_file::remove(&directory.join(DAMAGED))?;
    durable_file::sync_directory(directory)
}
