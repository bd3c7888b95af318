//! An open and locked data directory.
//!
//! `FORMAT` is written last when a directory is created, so its presence means that everything else
//! exists. After an earlier crash the directory is simply created again, because no peer has seen
//! its identity. A directory that has `FORMAT` but lacks another part is damaged, and is rejected.
//! So is a new directory with foreign files in it.
//!
//! `LOCK` is held from the open until the last clone is dropped. The stores keep a clone, so the
//! lock outlives every open environment. The kernel releases it however the process exits. The file
//! itself is not removed.

use std::fs::{self, File, TryLockError};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::claim::{self, StartedClaim};
use super::fault_mark::FaultMark;
use super::identity::Identity;
use super::{contents, etcd_guard, format};
use crate::storage::StorageError;
use crate::storage::names::{AUDIT, FORMAT, IDENTITY, INCOMING, LOCK, LOG, SNAPSHOTS, STATE};
use crate::types::Claim;

/// An open and locked data directory. Cheap to clone.
#[derive(Clone, Debug)]
pub struct DataDir {
    open: Arc<OpenDirectory>,
}

/// What the clones of one [`DataDir`] share.
#[derive(Debug)]
struct OpenDirectory {
    path: PathBuf,
    identity: Identity,
    faults: FaultMark,
    _lock: Lock,
    /// A linked log is locked too, because a copy of the directory links to the same log.
    _log_lock: Option<Lock>,
}

/// The lock on a data directory.
#[derive(Debug)]
pub(in crate::storage) struct Lock(File);

impl Drop for Lock {
    /// Closing is not enough: a child process shares the lock between its `fork` and its `exec`.
    fn drop(&mut self) {
        // If this fails, the last close releases it.
        let _ = self.0.unlock();
    }
}

impl DataDir {
    /// Opens the data directory at `path`, or creates it with the identity that `new` returns.
    /// Returns the directory and whether this call created it.
    ///
    /// # Errors
    /// The directory is in use by another process, is not a directory, holds foreign files or is
    /// not writable. A part of it is missing or corrupt, or was written by a newer release.
    pub fn create_or_open(
        path: &Path,
        new: impl FnOnce() -> Identity,
    ) -> Result<(Self, bool), StorageError> {
        contents::create_directories(path)?;
        contents::check_no_foreign_files(&absolute(path)?)?;
        Self::create_allowing_foreign_files(path, new)
    }

    /// Like [`create_or_open`](Self::create_or_open), in a directory that may hold unrelated files.
    ///
    /// # Errors
    /// As for [`create_or_open`](Self::create_or_open).
    pub fn create_allowing_foreign_files(
        path: &Path,
        new: impl FnOnce() -> Identity,
    ) -> Result<(Self, bool), StorageError> {
        contents::create_directories(path)?;
        let path = absolute(path)?;
        contents::check_usable(&path)?;
        let lock = lock(&path)?;
        let fresh = !format::check(&path)?;
        // The guard precedes `FORMAT`, so that a crash does not look like the deletion of `member`.
        etcd_guard::place(&path);
        if fresh {
            contents::create_subdirectories(&path)?;
            finish(&path, &new())?;
        }
        Ok((Self::open_locked(path, lock)?, fresh))
    }

    /// Creates a data directory at `path` with this identity. `fill` populates the subdirectories
    /// before `FORMAT` is written, so the directory is rejected if a crash interrupts it.
    ///
    /// # Errors
    /// `path` exists and is not an empty directory, or `fill` fails. Everything created so far is
    /// removed.
    pub fn create_filled<T>(
        path: &Path,
        identity: Identity,
        fill: impl FnOnce(&Path) -> Result<T, StorageError>,
    ) -> Result<T, StorageError> {
        let created = contents::missing_directories(path);
        contents::create_directories(path)?;
        contents::check_empty(path)?;
        let _lock = lock(path)?;
        etcd_guard::place(path);
        let filled = contents::create_subdirectories(path).and_then(|()| fill(path));
        filled.and_then(|filled| finish(path, &identity).map(|()| filled)).inspect_err(|_| {
            // Report the first error. Whatever cannot be removed is not a valid data directory.
            if contents::remove_contents(path).is_ok() {
                let _ = created.iter().try_for_each(fs::remove_dir);
            }
        })
    }

    /// Opens an existing data directory.
    ///
    /// # Errors
    /// As for [`create_or_open`](Self::create_or_open), or there is no data directory at `path`.
    pub fn open_existing(path: &Path) -> Result<Self, StorageError> {
        let path = absolute(path)?;
        contents::check_no_foreign_files(&path)?;
        if !format::is_initialized(&path) {
            return Err(StorageError::Missing { path: path.join(FORMAT) });
        }
        let lock = lock(&path)?;
        format::check(&path)?;
        Self::open_locked(path, lock)
    }

    /// Opens a fully created directory whose lock this process holds.
    fn open_locked(path: PathBuf, lock: Lock) -> Result<Self, StorageError> {
        contents::check_subdirectories(&path)?;
        let identity = Identity::read(&path.join(IDENTITY))?;
        let faults = FaultMark::open(&path)?;
        let log = path.join(LOG);
        let _log_lock = log.is_symlink().then(|| self::lock(&log)).transpose()?;
        Ok(Self {
            open: Arc::new(OpenDirectory { path, identity, faults, _lock: lock, _log_lock }),
        })
    }

    /// Returns whether any process, including this one, has the directory open.
    pub(crate) fn is_in_use(path: &Path) -> bool {
        matches!(lock(path), Err(StorageError::DirectoryInUse { .. }))
    }

    /// Replaces the identity on disk. This value keeps the old identity.
    pub(in crate::storage) fn set_identity(&self, identity: &Identity) -> Result<(), StorageError> {
        identity.write(&self.open.path.join(IDENTITY))
    }

    /// Returns whether a process crashed by a fault signal while it used the directory, and the
    /// files have not been verified since.
    pub(in crate::storage) fn has_fault_mark(&self) -> bool {
        self.open.faults.is_set()
    }

    /// Clears the fault mark, once all files have been verified.
    pub(in crate::storage) fn clear_fault_mark(&self) -> Result<(), StorageError> {
        self.open.faults.clear(&self.open.path)
    }

    /// The node's identity.
    pub fn identity(&self) -> &Identity {
        &self.open.identity
    }

    /// Claims the node's identity for this start. `known` is the last accepted claim according to
    /// the state, and `nonce` is random. Durable on return. Blocks.
    ///
    /// # Errors
    /// The `CLAIM` file is corrupt, missing, or older than the state.
    pub fn claim(&self, known: Option<Claim>, nonce: u64) -> Result<StartedClaim, StorageError> {
        claim::claim(&self.open.path, known, nonce)
    }

    /// Records that this start's claim was accepted. Durable on return. Blocks.
    pub fn claim_accepted(&self, claim: Claim) -> Result<(), StorageError> {
        claim::accepted(&self.open.path, claim)
    }

    /// Removes the record of all claims, before another node adopts the directory. Blocks.
    pub(in crate::storage) fn clear_claims(&self) -> Result<(), StorageError> {
        claim::clear(&self.open.path)
    }

    /// The directory, as an absolute path.
    pub fn path(&self) -> &Path {
        &self.open.path
    }

    /// The directory of the log.
    pub fn log_path(&self) -> PathBuf {
        self.open.path.join(LOG)
    }

    /// The directory of the state's epochs.
    pub fn state_path(&self) -> PathBuf {
        self.open.path.join(STATE)
    }

    /// The directory of complete snapshot files.
    pub fn snapshots_path(&self) -> PathBuf {
        self.open.path.join(SNAPSHOTS)
    }

    /// The default path of the audit log.
    pub fn audit_path(&self) -> PathBuf {
        self.open.path.join(AUDIT)
    }

    /// The directory of snapshot files that are being received.
    pub fn incoming_path(&self) -> PathBuf {
        self.open.path.join(INCOMING)
    }
}

/// Returns the canonical path. Messages and the table of open LMDB environments use it, so it must
/// not depend on the working directory.
fn absolute(path: &Path) -> Result<PathBuf, StorageError> {
    fs::canonicalize(path).map_err(|source| StorageError::io("find", path, source))
}

pub(in crate::storage) fn lock(path: &Path) -> Result<Lock, StorageError> {
    let lock_path = path.join(LOCK);
    let failed = |source| StorageError::io("lock", &lock_path, source);
    let file = File::options()
        .create(true)
        .truncate(false)
        .write(true)
        .open(&lock_path)
        .map_err(failed)?;
    match file.try_lock() {
        Ok(()) => Ok(Lock(file)),
        Err(TryLockError::WouldBlock) => {
            Err(StorageError::DirectoryInUse { path: path.to_owned() })
        }
        Err(TryLockError::Error(source)) => Err(failed(source)),
    }
}

/// Writes `IDENTITY` and then `FORMAT`, which completes the creation of a data directory.
pub(super) fn finish(path: &Path, identity: &Identity) -> Result<(), StorageError> {
    identity.write(&path.join(IDENTITY))?;
    format::write(path)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::directory::identity::tests::identity;

    fn unexpected() -> Identity {
        panic!("the directory is there already: no identity is to be drawn")
    }

    #[test]
    fn a_directory_is_free_although_a_child_process_still_has_its_descriptor() {
        let parent = tempfile::tempdir().unwrap();
        let (directory, _) = DataDir::create_or_open(parent.path(), identity).unwrap();
        let OpenDirectory { _lock: Lock(file), .. } = &*directory.open;
        let _inherited = file.try_clone().unwrap();
        assert!(DataDir::is_in_use(parent.path()));
        drop(directory);
        DataDir::open_existing(parent.path()).unwrap();
    }

    /// Returns the error message from opening `path`.
    fn refusal(path: &Path) -> String {
        DataDir::create_or_open(path, unexpected).unwrap_err().to_string()
    }

    /// Creates and closes a data directory. Returns its parent and its path.
    fn created() -> (tempfile::TempDir, PathBuf) {
        let parent = tempfile::tempdir().unwrap();
        let path = parent.path().join("deep").join("data");
        let (directory, fresh) = DataDir::create_or_open(&path, identity).unwrap();
        assert!(fresh);
        assert_eq!(directory.identity(), &identity());
        (parent, path)
    }

    #[test]
    fn a_created_directory_opens_with_the_same_identity() {
        let (_parent, path) = created();
        let (directory, fresh) = DataDir::create_or_open(&path, unexpected).unwrap();
        assert!(!fresh);
        assert_eq!(directory.identity(), &identity());
        assert!(directory.log_path().is_dir() && directory.snapshots_path().is_dir());
    }

    #[test]
    fn a_directory_in_use_is_refused_until_its_last_user_is_gone() {
        let (_parent, path) = created();
        let (first, _) = DataDir::create_or_open(&path, unexpected).unwrap();
        let second_user = first.clone();
        drop(first);
        let message = refusal(&path);
        assert!(message.contains("data is in use by another process"), "{message}");
        drop(second_user);
        DataDir::create_or_open(&path, unexpected).unwrap();
    }

    #[test]
    fn an_interrupted_creation_is_repeated() {
        let (_parent, path) = created();
        fs::remove_file(path.join(FORMAT)).unwrap();
        fs::write(path.join("FORMAT.unfinished"), "chain").unwrap();
        let other = Identity { node_id: 8, ..identity() };
        let (directory, fresh) = DataDir::create_or_open(&path, || other.clone()).unwrap();
        assert!(fresh);
        assert_eq!(directory.identity(), &other);
    }

    #[test]
    fn a_missing_part_of_a_directory_is_named_in_the_error() {
        let (_parent, path) = created();
        fs::remove_file(path.join(IDENTITY)).unwrap();
        assert!(refusal(&path).contains("IDENTITY is missing"), "{}", refusal(&path));

        let (_parent, path) = created();
        fs::remove_dir(path.join("log")).unwrap();
        assert!(refusal(&path).contains("data/log is missing"), "{}", refusal(&path));

        let (_parent, path) = created();
        fs::write(path.join("log").join("data.mdb"), "x").unwrap();
        fs::write(path.join(AUDIT), "x").unwrap();
        fs::remove_file(path.join(FORMAT)).unwrap();
        assert!(refusal(&path).contains("FORMAT is missing"), "{}", refusal(&path));
    }

    #[test]
    fn a_foreign_directory_is_rejected_and_left_unchanged() {
        let directory = tempfile::tempdir().unwrap();
        fs::write(directory.path().join("thesis.tex"), "x").unwrap();
        let message = refusal(directory.path());
        assert!(message.contains("not empty (thesis.tex)"), "{message}");
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1);
    }

    #[test]
    fn a_path_that_cannot_be_a_directory_is_refused() {
        let parent = tempfile::tempdir().unwrap();
        let file = parent.path().join("file");
        fs::write(&file, "x").unwrap();
        let message = refusal(&file);
        assert!(message.contains("file is not a directory"), "{message}");
        let message = refusal(&file.join("below"));
        assert!(message.starts_with("cannot create data directory /"), "{message}");
        let message = refusal(Path::new("/proc/chainfire"));
        assert!(message.starts_with("cannot create data directory /proc/chainfire"), "{message}");
    }
}
