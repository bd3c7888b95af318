//! `STOPPED`: distinguishes a safe copy of a data directory from one made while its node was
//! running.
//!
//! LMDB overwrites its file in place, so a copy of a running node may mix pages of different
//! transactions, and nothing in the copy shows this. At a clean shutdown, this file records a
//! checksum of the start of the state's database. That covers the two meta pages, one of which
//! every commit rewrites. If the start of a copy differs, the copy was made before the last commit
//! or its node did not shut down cleanly, and it is rejected. If it matches, the copy began after
//! the last write and is consistent.
//!
//! The file remains when the node restarts, and stops matching at the first commit.
//!
//! The record is stored as postcard in an envelope (see `envelope`). Fields may only be appended.

use std::path::Path;

use serde::{Deserialize, Serialize};

use super::directory::member_links::{self, head};
use super::names::{STATE, STOPPED};
use super::state::current_database;
use super::{DataDir, StorageError, durable_file, envelope};

/// The newest version of the file this release reads, and the one it writes.
pub(super) const STOPPED_VERSION: u8 = 1;

/// A fingerprint of the state's database at shutdown.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Stopped {
    /// The length of the file.
    file_bytes: u64,
    /// The CRC-32 of its [`head`].
    head_checksum: u32,
}

/// Records that the node of `directory` has shut down cleanly. Its stores must be closed. Blocks.
///
/// # Errors
/// An I/O operation fails.
pub fn mark_stopped(directory: &DataDir) -> Result<(), StorageError> {
    if member_links::exist(directory.path()) {
        member_links::rename_directory(directory.path());
    }
    mark(directory.path())
}

pub(super) fn mark(path: &Path) -> Result<(), StorageError> {
    let stopped = read_head(path)?;
    durable_file::replace(&path.join(STOPPED), &envelope::seal(STOPPED_VERSION, &stopped))
}

/// Fails unless the data directory was copied or moved from a node that had shut down cleanly.
/// Blocks.
pub(super) fn check(path: &Path) -> Result<(), StorageError> {
    let not_stopped = || StorageError::NotStopped { path: path.to_owned() };
    let mark = path.join(STOPPED);
    let bytes = durable_file::read(&mark)?.ok_or_else(not_stopped)?;
    let known: Stopped = envelope::unseal(STOPPED_VERSION, &bytes)
        .map_err(|error| StorageError::envelope("the shutdown marker", &mark, &error))?;
    if known == read_head(path)? { Ok(()) } else { Err(not_stopped()) }
}

fn read_head(path: &Path) -> Result<Stopped, StorageError> {
    let database = current_database(&path.join(STATE))?;
    let failed = |source| StorageError::io("read", &database, source);
    let file_bytes = database.metadata().map_err(failed)?.len();
    let head = head(&database).map_err(failed)?;
    Ok(Stopped { file_bytes, head_checksum: crc32fast::hash(&head) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_are_pinned() {
        let stopped = Stopped { file_bytes: 300, head_checksum: 5 };
        let bytes = envelope::seal(STOPPED_VERSION, &stopped);
        assert_eq!((bytes[0], &bytes[envelope::ENVELOPE_BYTES..]), (1, &[0xac, 2, 5][..]));
    }

    #[test]
    fn a_database_that_was_written_since_or_never_marked_is_refused() {
        let directory = tempfile::tempdir().unwrap();
        let epoch = directory.path().join("state").join("1");
        std::fs::create_dir_all(&epoch).unwrap();
        let database = epoch.join(super::super::names::DATABASE);
        std::fs::write(&database, [7; 4_096 * 4]).unwrap();
        let refused = |what: &str| {
            let error = check(directory.path()).unwrap_err().to_string();
            assert!(error.contains("did not shut down cleanly"), "{what}: {error}");
        };
        refused("it was never marked");
        mark(directory.path()).unwrap();
        check(directory.path()).unwrap();
        let mut written = std::fs::read(&database).unwrap();
        written[4_096 + 150] ^= 1;
        std::fs::write(&database, &written).unwrap();
        refused("a commit came since");
        written[4_096 + 150] ^= 1;
        written.extend([0; 4_096]);
        std::fs::write(&database, &written).unwrap();
        refused("the file grew");
    }
}
