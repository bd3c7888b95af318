//! Sorts any number of revisions in bounded memory.
//!
//! Sorted runs are written to a temporary file, and merged while they are read. The file is
//! unlinked, so it disappears however the process exits.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::fs::File;
use std::io::{self, BufReader, Read, Write as _};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use crate::storage::StorageError;
use crate::storage::budget::margin;
use crate::storage::environment::disk_space;
use crate::storage::layout::version::REVISION_BYTES;

/// Revisions in one run: 12 MiB.
pub(super) const RUN_REVISIONS: usize = 1 << 20;

/// A revision as a key of `history`.
type Encoded = [u8; REVISION_BYTES];

/// A set of revisions that spills to disk.
pub(super) struct Revisions {
    directory: PathBuf,
    run_revisions: usize,
    /// The last run, which is never full.
    held: Vec<Encoded>,
    /// The file with the other runs, and their number.
    spilled: Option<(File, u64)>,
}

impl Revisions {
    /// A temporary file, if one is needed, is created in `directory`.
    pub(super) fn new(directory: &Path, run_revisions: usize) -> Self {
        Self { directory: directory.to_owned(), run_revisions, held: Vec::new(), spilled: None }
    }

    pub(super) fn add(&mut self, revision: Encoded) -> Result<(), StorageError> {
        self.held.push(revision);
        if self.held.len() < self.run_revisions {
            return Ok(());
        }
        // Keep the margin free, because a node on the same disk stops when it is full.
        let disk = disk_space(&self.directory)?;
        let has_space = disk.free_bytes >= self.run_bytes() + margin(disk.total_bytes);
        let spilled = if has_space { self.spill() } else { Err(io::ErrorKind::StorageFull.into()) };
        spilled.map_err(|source| self.failed(source))
    }

    fn spill(&mut self) -> io::Result<()> {
        let (file, runs) = match &mut self.spilled {
            Some(spilled) => spilled,
            none => none.insert((tempfile::tempfile_in(&self.directory)?, 0)),
        };
        self.held.sort_unstable();
        file.write_all(self.held.as_flattened())?;
        self.held.clear();
        *runs += 1;
        Ok(())
    }

    /// Returns all that were added, in ascending order.
    pub(super) fn sorted(&mut self) -> Result<Sorted<'_>, StorageError> {
        self.held.sort_unstable();
        let mut runs: Vec<Box<dyn Read>> = vec![Box::new(self.held.as_flattened())];
        if let Some((file, count)) = &self.spilled {
            for run in 0..*count {
                let from = FromOffset { file, offset: run * self.run_bytes() };
                runs.push(Box::new(BufReader::new(from.take(self.run_bytes()))));
            }
        }
        let mut sorted = Sorted { of: self, runs, heads: BinaryHeap::new() };
        (0..sorted.runs.len()).try_for_each(|run| sorted.advance(run))?;
        Ok(sorted)
    }

    fn run_bytes(&self) -> u64 {
        (self.run_revisions * REVISION_BYTES) as u64
    }

    fn failed(&self, source: io::Error) -> StorageError {
        StorageError::io("use a temporary file in", &self.directory, source)
    }
}

/// The merge of all runs.
pub(super) struct Sorted<'a> {
    of: &'a Revisions,
    runs: Vec<Box<dyn Read + 'a>>,
    heads: BinaryHeap<Reverse<(Encoded, usize)>>,
}

impl Sorted<'_> {
    /// Returns whether `revision` was added. It must be called in ascending order.
    pub(super) fn contains(&mut self, revision: &Encoded) -> Result<bool, StorageError> {
        while let Some(&Reverse((head, run))) = self.heads.peek() {
            if head >= *revision {
                return Ok(head == *revision);
            }
            self.heads.pop();
            self.advance(run)?;
        }
        Ok(false)
    }

    fn advance(&mut self, run: usize) -> Result<(), StorageError> {
        let mut next = [0; REVISION_BYTES];
        match self.runs[run].read_exact(&mut next) {
            Ok(()) => self.heads.push(Reverse((next, run))),
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {}
            Err(source) => return Err(self.of.failed(source)),
        }
        Ok(())
    }
}

struct FromOffset<'a> {
    file: &'a File,
    offset: u64,
}

impl Read for FromOffset<'_> {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        let read = self.file.read_at(bytes, self.offset)?;
        self.offset += read as u64;
        Ok(read)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn runs_of_any_length_are_merged_and_leave_no_file(
            added in prop::collection::vec(any::<u8>(), 0..100),
            run_revisions in 1..120_usize,
        ) {
            let directory = tempfile::tempdir().unwrap();
            let mut revisions = Revisions::new(directory.path(), run_revisions);
            for byte in &added {
                revisions.add([*byte; REVISION_BYTES]).unwrap();
            }
            prop_assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 0);
            for _pass in 0..2 {
                let mut sorted = revisions.sorted().unwrap();
                for byte in 0..=u8::MAX {
                    let found = sorted.contains(&[byte; REVISION_BYTES]).unwrap();
                    prop_assert_eq!(found, added.contains(&byte));
                }
            }
        }
    }
}
