//! Builds a new log offline, without a journal or threads.

use std::path::Path;

use super::tables::LogTables;
use crate::consensus::{RaftEntry, log_id_from_openraft, log_id_to_openraft};
use crate::storage::StorageError;
use crate::storage::log::options::LogOptions;
use crate::storage::log::vote::VoteSlots;
use crate::storage::log::write::Write;
use crate::storage::pages::verify_pages;
use crate::types::{LogId, Vote};

/// The approximate size of the entries that are buffered before a commit.
const BATCH_BYTES: usize = 4 << 20;

/// A log that is being written. It is complete only after [`finish`](Self::finish).
pub(in crate::storage) struct LogBuilder {
    tables: LogTables,
    vote: VoteSlots,
    batch: Vec<Write>,
    batch_bytes: usize,
}

impl LogBuilder {
    /// Creates an empty log in a new directory.
    pub(in crate::storage) fn create(path: &Path, map_bytes: u64) -> Result<Self, StorageError> {
        let tables = LogTables::open(path, &LogOptions { map_bytes, ..LogOptions::default() })?;
        let (vote, _none) = VoteSlots::open(path, true)?;
        tables.begin_log()?;
        Ok(Self { tables, vote, batch: Vec::new(), batch_bytes: 0 })
    }

    /// Appends an entry of about `bytes` bytes.
    pub(in crate::storage) fn append(
        &mut self,
        entry: RaftEntry,
        bytes: usize,
    ) -> Result<(), StorageError> {
        self.batch.push(Write::Append(vec![entry]));
        self.batch_bytes += bytes + size_of::<RaftEntry>();
        if self.batch_bytes >= BATCH_BYTES { self.commit() } else { Ok(()) }
    }

    /// Removes the entries from `first` on.
    pub(in crate::storage) fn truncate(&mut self, first: u64) {
        self.batch.push(Write::Truncate(first));
    }

    /// Removes the entries up to and including `last`.
    pub(in crate::storage) fn purge(&mut self, last: LogId) {
        self.batch.push(Write::Purge(log_id_to_openraft(&last)));
    }

    /// Records the last entry that is known to be committed.
    pub(in crate::storage) fn save_committed(&mut self, last: LogId) {
        self.batch.push(Write::SaveCommitted(log_id_to_openraft(&last)));
    }

    /// Records the vote.
    pub(in crate::storage) fn save_vote(&mut self, vote: Vote) -> Result<(), StorageError> {
        self.vote.save(vote)
    }

    /// Makes the log durable and reads every entry back. Returns the last purged entry.
    pub(in crate::storage) fn finish(mut self) -> Result<Option<LogId>, StorageError> {
        self.commit()?;
        self.tables.repeat_commit()?;
        verify_pages(self.tables.environment().path())?;
        let recovered = self.tables.recover()?;
        if let Some((mut next, last)) = recovered.entries {
            let txn = self.tables.read()?;
            while next <= last.index {
                next += self.tables.entries(&txn, next..last.index + 1, BATCH_BYTES)?.len() as u64;
            }
        }
        Ok(recovered.purged.as_ref().map(log_id_from_openraft))
    }

    fn commit(&mut self) -> Result<(), StorageError> {
        self.batch_bytes = 0;
        self.tables.replay(&std::mem::take(&mut self.batch), |_| {})
    }
}
