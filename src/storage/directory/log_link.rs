//! `--wal-dir`: `log` is a symbolic link to `WAL_DIR/log-INCARNATION`.
//!
//! The name ties a log to its data directory, so a node never reads or removes another's. Every
//! tool finds the log through the link. A linked log is never moved or deleted, because a copy of
//! the data directory has the same link.
//!
//! # On failure
//! The old log stays in use until the copy is synced, and is deleted only after the link is. The
//! next start with the flag completes an interrupted move.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use super::contents::create_directories;
use super::data_dir::lock;
use super::identity::Identity;
use super::member_links::is_same_file;
use crate::storage::StorageError;
use crate::storage::durable_file::{self, sync_directory};
use crate::storage::names::{IDENTITY, LOG};

/// The old log, or the link to it, while the new link is created.
const REPLACED: &str = "log.replaced";

/// Exists while the log is being moved.
const MOVING: &str = "log.moving";

/// Links a data directory that is not open to its log in `wal_dir`. A log that is still in the data
/// directory is moved there first. Blocks.
///
/// # Errors
/// The directory is in use, the log is in neither place, or a disk fails.
pub fn move_to(data_dir: &Path, wal_dir: &Path) -> Result<(), StorageError> {
    let _lock = lock(data_dir)?;
    let failed = |source| StorageError::io("move the log to", wal_dir, source);
    let incarnation = Identity::read(&data_dir.join(IDENTITY))?.incarnation;
    create_directories(wal_dir)?;
    let wal_dir = wal_dir.canonicalize().map_err(failed)?;
    let target = wal_dir.join(format!("{LOG}-{incarnation:032x}"));
    let log = data_dir.join(LOG);
    let replaced = data_dir.join(REPLACED);
    if log.is_dir() && !log.is_symlink() {
        // An older copy of this directory must not overwrite the current log.
        if target.exists() && !data_dir.join(MOVING).exists() {
            let found = target.file_name().unwrap_or_default().to_string_lossy().into_owned();
            return Err(StorageError::NotEmpty { path: wal_dir, found });
        }
        durable_file::replace(&data_dir.join(MOVING), &[])?;
        let unfinished = target.with_extension("unfinished");
        copy(&log, &unfinished).map_err(failed)?;
        sync_directory(&unfinished)?;
        remove(&target).and_then(|()| fs::rename(&unfinished, &target)).map_err(failed)?;
        sync_directory(&wal_dir)?;
    }
    if !target.exists() {
        let reason = "it is missing; mount its disk, correct --wal-dir, or move the log there";
        return Err(StorageError::io("find the log", &target, io::Error::other(reason)));
    }
    if !is_same_file(&log, &target) {
        if log.symlink_metadata().is_ok() {
            remove(&replaced).and_then(|()| fs::rename(&log, &replaced)).map_err(failed)?;
        }
        symlink(&target, &log).map_err(failed)?;
        sync_directory(data_dir)?;
    }

    remove(&replaced).map_err(failed)?;
    durable_file::remove(&data_dir.join(MOVING))
}

/// Returns the path of any log in `wal_dir`, whichever data directory it belongs to.
pub fn any_in(wal_dir: &Path) -> Option<PathBuf> {
    fs::read_dir(wal_dir).ok()?.flatten().map(|entry| entry.path()).find(|path| is_ours(path))
}

/// Returns whether a path has the name that this module gives a log.
pub fn is_ours(path: &Path) -> bool {
    let suffix = path.file_name().and_then(|name| name.to_str()?.strip_prefix("log-"));
    suffix.is_some_and(|digits| digits.len() == 32)
}

/// Gives the copy of a data directory an empty log of its own in place of the original's.
pub(in crate::storage) fn unlink(data_dir: &Path) -> Result<(), StorageError> {
    let log = data_dir.join(LOG);
    if log.is_symlink() {
        remove(&log).map_err(|source| StorageError::io("remove", &log, source))?;
    }
    create_directories(&log)
}

fn copy(from: &Path, to: &Path) -> io::Result<()> {
    remove(to)?;
    fs::create_dir(to)?;
    for entry in fs::read_dir(from)? {
        let name = entry?.file_name();
        fs::copy(from.join(&name), to.join(&name))?;
        File::open(to.join(name))?.sync_all()?;
    }
    Ok(())
}

/// Removes a directory, or a link without its target.
fn remove(path: &Path) -> io::Result<()> {
    match fs::remove_dir_all(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}
