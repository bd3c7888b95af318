//! Keeps etcd from starting on a node's files, with a *guard* where etcd expects its directory.
//!
//! ```text
//!   member/snap/db/                      a directory, which etcd cannot open and `cp` refuses
//!   member/snap/db/README                text that identifies a guard
//!   member/snap/db/start-RANDOM/         hard links to the node's files (`member_links`)
//!   member/wal/fenced-by-chainfire.wal   a log that etcd cannot open, in case `db` is deleted
//!   member/rollback-to-0.7/              present if the guard replaced one of an earlier release
//! ```
//!
//! etcd ignores files that it does not know. Without the guard, it would bootstrap an empty cluster
//! in a Chainfire data directory and report it ready, for example after an image is rolled back.
//! The guard has etcd's paths because launchers such as RKE2 and k0s look for them to decide whether
//! a member has joined.
//!
//! # Invariants
//! - A guard appears and disappears by one rename, because etcd would start on an incomplete one.
//! - Earlier guards still count: in 0.4 `member` is a regular file, and until 0.7 `db` is the text.
//! - Release 0.7 starts on a guard whose files all hold the text. Only the links stop it.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use rustix::fs::{CWD, RenameFlags, renameat_with};

use crate::auth::cluster_key::CLUSTER_KEY_FILE;
use crate::failpoint::crash_point;
use crate::storage::names::{self, ETCD_MEMBER, IDENTITY};
use crate::storage::{StorageError, durable_file};

/// The name of a guard that is being created or removed.
pub(super) const UNFINISHED: &str = "etcd-guard.tmp";
pub(super) const DATABASE: &str = "snap/db";
const README: &str = "snap/db/README";
pub(super) const LOG: &str = "wal/fenced-by-chainfire.wal";
/// While this empty directory exists, the guard gets no links.
pub(super) const ROLLBACK: &str = "rollback-to-0.7";
/// How the name of the links' directory in [`DATABASE`] begins. It ends in a random number.
pub(super) const START: &str = "start-";
/// The names of the links.
const LINKS: [&str; 3] = [names::DATABASE, CLUSTER_KEY_FILE, IDENTITY];
/// The fence in a `--wal-dir`.
pub(super) const WAL_FENCE: &str = "ffffffffffffffff-0000000000000000.wal";
/// It identifies a guard, so it must not change.
const TEXT: &str = "This is a Chainfire data directory. This file keeps etcd from starting an \
    empty cluster in it.\n";

/// Creates the guard, or replaces an earlier or incomplete one. A failure is only logged: a node must
/// start on a full disk.
pub(super) fn place(data_dir: &Path) {
    let path = data_dir.join(ETCD_MEMBER);
    if [README, LOG].iter().all(|name| has_text(&path.join(name))) {
        return;
    }
    if path.is_dir() && foreign_file(&path).is_some() {
        tracing::warn!(
            path = %path.display(),
            "the placeholder 'member' is incomplete, so etcd may start an empty cluster in this \
             data directory. Move 'member' elsewhere and restart this node"
        );
        return;
    }
    let placed = if path.exists() { replace(&path) } else { create(&path) };
    if let Err(error) = placed {
        tracing::warn!(%error, "etcd may start an empty cluster in this data directory");
    }
}

/// Creates a guard at `path`, unless there is one. Fails if etcd's files are there.
pub(super) fn create(path: &Path) -> Result<(), StorageError> {
    if is_guard(path) {
        return Ok(());
    }
    let unfinished = build_beside(path)?;
    fs::rename(&unfinished, path).map_err(|source| StorageError::io("create", path, source))?;
    durable_file::sync_parent(path)
}

/// Replaces a guard, or what is left of one.
fn replace(path: &Path) -> Result<(), StorageError> {
    let failed = |source| StorageError::io("replace", path, source);
    let unfinished = build_beside(path)?;
    // An empty file is not a release's guard, but the operator's request for a new one.
    let is_earlier = has_text(path) || has_text(&path.join(DATABASE));
    if is_earlier || path.join(ROLLBACK).exists() {
        fs::create_dir(unfinished.join(ROLLBACK)).map_err(failed)?;
        durable_file::sync_directory(&unfinished)?;
    }
    if renameat_with(CWD, &unfinished, CWD, path, RenameFlags::EXCHANGE).is_err() {
        remove_entry(path).and_then(|()| fs::rename(&unfinished, path)).map_err(failed)?;
    }
    durable_file::sync_parent(path)?;
    remove_entry(&unfinished).map_err(failed)
}

/// Builds a durable guard under its temporary name, and returns that path.
fn build_beside(path: &Path) -> Result<PathBuf, StorageError> {
    let unfinished = path.with_file_name(UNFINISHED);
    remove_entry(&unfinished).map_err(|source| StorageError::io("remove", &unfinished, source))?;
    for file in [README, LOG].map(|name| unfinished.join(name)) {
        write(&file).map_err(|source| StorageError::io("create", &file, source))?;
        durable_file::sync_parent(&file)?;
        crash_point("etcd_guard.written");
    }
    durable_file::sync_parent(&unfinished.join(DATABASE))?;
    durable_file::sync_directory(&unfinished)?;
    Ok(unfinished)
}

/// Removes a file or a directory, if there is one.
fn remove_entry(path: &Path) -> io::Result<()> {
    match path.symlink_metadata() {
        Ok(found) if found.is_dir() => fs::remove_dir_all(path),
        Ok(_) => fs::remove_file(path),
        Err(_) => Ok(()),
    }
}

fn write(path: &Path) -> io::Result<()> {
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    let mut file = File::create(path)?;
    file.write_all(TEXT.as_bytes())?;
    file.sync_all()
}

pub(super) fn is_guard(path: &Path) -> bool {
    path.is_file() || [README, DATABASE].iter().any(|name| has_text(&path.join(name)))
}

/// Returns whether any file of a guard is left at `path`.
pub(super) fn has_remains(path: &Path) -> bool {
    is_guard(path) || has_text(&path.join(LOG))
}

/// Returns whether a file is one of a guard's.
pub(super) fn has_text(file: &Path) -> bool {
    file.metadata().is_ok_and(|it| it.len() == TEXT.len() as u64)
        && durable_file::read(file).is_ok_and(|it| it.as_deref() == Some(TEXT.as_bytes()))
}

/// Returns whether `path` is a directory other than a guard.
pub(super) fn is_etcds(path: &Path) -> bool {
    path.is_dir() && !is_guard(path)
}

/// Returns the first entry below a directory that is neither a guard's file nor a directory. A
/// directory that cannot be read is returned itself, because root may have restored into it.
pub(super) fn foreign_file(directory: &Path) -> Option<PathBuf> {
    let entries = fs::read_dir(directory).and_then(Iterator::collect::<io::Result<Vec<_>>>);
    let Ok(mut entries) = entries else { return Some(directory.to_owned()) };
    entries.sort_by_key(fs::DirEntry::file_name);
    entries.iter().find_map(|entry| {
        let path = entry.path();
        if entry.file_type().is_ok_and(|it| it.is_dir()) {
            foreign_file(&path)
        } else {
            let is_link = holds_links(directory) && LINKS.iter().any(|it| path.ends_with(it));
            (!is_link && !has_text(&path)).then_some(path)
        }
    })
}

fn holds_links(directory: &Path) -> bool {
    directory.file_name().is_some_and(|name| name.to_string_lossy().starts_with(START))
        && directory.parent().is_some_and(|parent| parent.ends_with(DATABASE))
}

/// Removes the guard at `path`, but never etcd's files.
pub(super) fn remove(path: &Path) -> Result<(), StorageError> {
    let failed = |source| StorageError::io("remove", path, source);
    let unfinished = path.with_file_name(UNFINISHED);
    remove_entry(&unfinished).map_err(failed)?;
    if path.is_file() {
        durable_file::remove(path)?;
    } else if is_guard(path) {
        fs::rename(path, &unfinished).map_err(failed)?;
        durable_file::sync_parent(path)?;
        fs::remove_dir_all(&unfinished).map_err(failed)?;
    }
    Ok(())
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
    let fence = wal_dir.join(WAL_FENCE);
    if fence.is_symlink() || !paths.any(|path| path.extension() == fence.extension()) {
        return Ok(());
    }
    symlink("fenced-by-chainfire", &fence).map_err(failed)?;
    durable_file::sync_directory(wal_dir)
}
