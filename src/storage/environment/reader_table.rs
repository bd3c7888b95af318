//! Preallocates LMDB's reader table.
//!
//! LMDB creates this file sparse and writes to it through a memory map. On a full disk such a write
//! kills the process with SIGBUS, which the next start would mistake for a sign of corruption.

use std::fs::{self, File};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::Path;

use super::{BLOCK_BYTES, allocate_after};
use crate::storage::StorageError;
use crate::storage::names::READERS;

/// Each reader has a cache line, and the header takes less than four.
const LINE_BYTES: u64 = 64;
const HEADER_LINES: u64 = 4;

/// Allocates the blocks of the reader table in an environment's directory, unless that is done
/// already.
pub(super) fn allocate(directory: &Path, readers_max: u32) -> Result<(), StorageError> {
    let (path, bytes) =
        (directory.join(READERS), (u64::from(readers_max) + HEADER_LINES) * LINE_BYTES);
    // Closing the file would release the locks of an environment that is open.
    if fs::metadata(&path).is_ok_and(|file| file.blocks() * BLOCK_BYTES >= bytes) {
        return Ok(());
    }
    let file = File::options().write(true).create(true).truncate(false).mode(0o600).open(&path);
    let allocated = file.and_then(|file| allocate_after(&file, 0, bytes));
    allocated.map_err(|source| StorageError::io("allocate", &path, source))
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;
    use crate::storage::environment::{Durability, Environment, EnvironmentOptions};

    #[test]
    fn the_table_of_an_open_environment_has_all_its_blocks() {
        for readers_max in [1, 126, 1_024, 20_000] {
            let directory = tempfile::tempdir().unwrap();
            let options = EnvironmentOptions {
                map_bytes: 1 << 20,
                readers_max,
                databases_max: 1,
                durability: Durability::EveryCommit,
                read_ahead: false,
            };
            let _open = Environment::open(directory.path(), &options).unwrap();
            let table = fs::metadata(directory.path().join(READERS)).unwrap();
            assert!(table.blocks() * BLOCK_BYTES >= table.len(), "{readers_max}: {table:?}");
        }
    }
}
