//! `FAULT`: records that a process crashed by a signal that corruption can cause.
//!
//! LMDB trusts its pages. A corrupt page can make it read unmapped memory (SIGBUS, SIGSEGV) or fail
//! an assertion (SIGABRT). Such a crash appends a byte to `FAULT`, and the next start verifies
//! every page and record before it uses them. `kill -9` and a power failure leave no mark. They
//! cause no corruption that the checksums would miss, so the next start stays fast.
//!
//! The signal handlers write to files that are already open, and then let the system handle the
//! signal as usual. They are installed once for each process, however many nodes run in it
//! ([`environment`](crate::storage::environment)).

use std::fs::File;
use std::os::fd::AsRawFd as _;
use std::path::Path;

use crate::storage::environment::{FaultRegistration, register_fault_file};
use crate::storage::names::FAULT;
use crate::storage::{StorageError, durable_file};

/// The mark of one data directory.
#[derive(Debug)]
pub(in crate::storage) struct FaultMark {
    // Declared first so that it is dropped first. Otherwise the signal handler could write to a
    // descriptor that has been closed and reused.
    _watch: Option<FaultRegistration>,
    file: File,
}

impl FaultMark {
    /// Opens the mark in `directory`, and registers it with the fault signal handler.
    pub(in crate::storage) fn open(directory: &Path) -> Result<Self, StorageError> {
        let path = directory.join(FAULT);
        let failed = |source| StorageError::io("open", &path, source);
        let is_new = !path.exists();
        let file = File::options().append(true).create(true).open(&path).map_err(failed)?;
        if is_new {
            durable_file::sync_parent(&path)?;
        }
        let watch = register_fault_file(file.as_raw_fd());
        Ok(Self { file, _watch: watch })
    }

    /// Returns whether a process crashed by a fault signal since the directory was last verified.
    pub(in crate::storage) fn is_set(&self) -> bool {
        self.file.metadata().is_ok_and(|file| file.len() > 0)
    }

    /// Clears the mark after a successful verification.
    pub(in crate::storage) fn clear(&self, directory: &Path) -> Result<(), StorageError> {
        let cleared = self.file.set_len(0).and_then(|()| self.file.sync_all());
        cleared.map_err(|source| StorageError::io("write", &directory.join(FAULT), source))
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::process::ExitStatusExt as _;
    use std::process::Command;

    use super::*;

    const DIRECTORY: &str = "CHAINFIRE_TEST_FAULT";

    #[test]
    fn a_crash_by_a_fault_signal_is_marked_until_the_mark_is_cleared() {
        // The test runs itself as the process that dies.
        if let Some(directory) = std::env::var_os(DIRECTORY) {
            let _mark = FaultMark::open(Path::new(&directory)).expect("a mark");
            std::process::abort();
        }
        let directory = tempfile::tempdir().expect("a directory");
        let mark = FaultMark::open(directory.path()).expect("a mark");
        assert!(!mark.is_set());
        drop(mark);
        let child = Command::new(std::env::current_exe().expect("this program"))
            .args(["fault_mark::tests::a_crash_by_a_fault_signal_is_marked"])
            .env(DIRECTORY, directory.path())
            .output()
            .expect("a child");
        assert_eq!(child.status.signal(), Some(libc::SIGABRT), "it dies as it would without us");
        let mark = FaultMark::open(directory.path()).expect("a mark");
        assert!(mark.is_set());
        mark.clear(directory.path()).expect("cleared");
        assert!(!FaultMark::open(directory.path()).expect("a mark").is_set());
    }
}
