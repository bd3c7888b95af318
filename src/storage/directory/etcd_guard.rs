//! Keeps etcd from starting on a node's files. `member` is a regular file where etcd expects its
//! directory.
//!
//! etcd ignores files that it does not know. Without this one, it would bootstrap an empty cluster
//! in a Chainfire data directory and report it ready, for example after an image is rolled back.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::symlink;
use std::path::Path;

use crate::storage::names::ETCD_MEMBER;
use crate::storage::{StorageError, durable_file};

const TEXT: &str = "This is a Chainfire data directory. This file keeps etcd from starting an \
    empty cluster in it.\n";

/// Creates the file if it is missing. A failure is only logged: a node must start on a full disk.
pub(super) fn place(data_dir: &Path) {
    let path = data_dir.join(ETCD_MEMBER);
    if path.is_dir() {
        tracing::warn!(
            path = %path.display(),
            "etcd was started on this data directory, and whatever was written to it then is not \
             in this store. Rename 'member' to 'member.etcd' and restart this node, so that etcd \
             refuses the directory"
        );
    } else if let Err(error) = create(&path) {
        tracing::warn!(%error, "etcd may start an empty cluster in this data directory");
    }
}

pub(super) fn create(path: &Path) -> Result<(), StorageError> {
    let written = File::create_new(path).and_then(|mut file| file.write_all(TEXT.as_bytes()));
    match written {
        Ok(()) => durable_file::sync_parent(path),
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        Err(source) => Err(StorageError::io("create", path, source)),
    }
}

/// Returns whether the file exists. A directory of that name is etcd's.
pub(super) fn exists(data_dir: &Path) -> bool {
    data_dir.join(ETCD_MEMBER).is_file()
}

/// Removes the file, but never etcd's directory.
pub(super) fn remove(data_dir: &Path) -> Result<(), StorageError> {
    if exists(data_dir) { durable_file::remove(&data_dir.join(ETCD_MEMBER)) } else { Ok(()) }
}

/// Keeps etcd from replaying the files in its `--wal-dir`, for example over a restored database.
///
/// The fence is a dangling link with the name of the newest possible WAL file, which etcd fails to
/// open. Removing `*.wal` removes it together with the files that it fences.
///
/// # Errors
/// The directory cannot be read or written.
pub fn fence_etcd_wal(wal_dir: &Path) -> Result<(), StorageError> {
    let failed = |source| StorageError::io("fence etcd's files in", wal_dir, source);
    let mut paths = fs::read_dir(wal_dir).map_err(failed)?.flatten().map(|entry| entry.path());
    let fence = wal_dir.join("ffffffffffffffff-0000000000000000.wal");
    if fence.is_symlink() || !paths.any(|path| path.extension() == fence.extension()) {
        return Ok(());
    }
    symlink("fenced-by-chainfire", &fence).map_err(failed)?;
    durable_file::sync_directory(wal_dir)
}
