//! `RESTORED`: the initial cluster that a data directory was restored with.
//!
//! A restored cluster has an ID of its own, so its ID does not show which list of members it began
//! with. The file holds the ID that this list would have bootstrapped.

use std::path::Path;

use crate::storage::names::RESTORED;
use crate::storage::{StorageError, durable_file, envelope};
use crate::types::ClusterId;

const VERSION: u8 = 1;

/// Records the ID of the initial cluster. Durable on return.
pub(in crate::storage) fn write(data_dir: &Path, listed: ClusterId) -> Result<(), StorageError> {
    durable_file::replace(&data_dir.join(RESTORED), &envelope::seal(VERSION, &listed))
}

/// Returns the ID of the initial cluster, or `None` if the directory was not restored with one.
///
/// # Errors
/// The file is corrupt.
pub fn read(data_dir: &Path) -> Result<Option<ClusterId>, StorageError> {
    let path = data_dir.join(RESTORED);
    let Some(bytes) = durable_file::read(&path)? else { return Ok(None) };
    let damaged = |error| StorageError::envelope("the record of the restore", &path, &error);
    envelope::unseal(VERSION, &bytes).map(Some).map_err(damaged)
}
