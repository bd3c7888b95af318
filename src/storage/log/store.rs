//! The log's handle: opening, watching and closing it. `raft` has openraft's methods.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use super::log_core::{Disk, SavingVote};
use super::options::LogOptions;
use super::reader::LogReader;
use super::recovered::LostRecord;
use super::running::RunningLog;
use super::stats::{self, LogStats};
use super::writer;
use crate::consensus::{RaftLogId, vote_from_openraft};
use crate::storage::{DataDir, FatalSink, StorageError, StorageHooks};
use crate::types::{LogId, Vote};

/// The log of one node. Cheap to clone; all clones are one log.
#[derive(Clone, Debug)]
pub struct LogStore {
    pub(super) running: Arc<RunningLog>,
}

impl LogStore {
    /// Opens the log of `directory`, creating it when it is new, and starts its writer thread.
    /// Blocks for as long as opening takes.
    ///
    /// # Errors
    /// A newer release wrote the log, or it is too damaged to tell what it held.
    pub fn open(
        directory: &DataDir,
        options: LogOptions,
        fatal: FatalSink,
        hooks: Arc<dyn StorageHooks>,
    ) -> Result<Self, StorageError> {
        Self::open_beside(directory, options, fatal, hooks, &|| None)
    }

    /// Like [`open`](Self::open), but damage is no loss if the state has the entries. `applied` is called
    /// only after damage, and returns the last entry that is durable in the state.
    pub fn open_beside(
        directory: &DataDir,
        options: LogOptions,
        fatal: FatalSink,
        hooks: Arc<dyn StorageHooks>,
        applied: &dyn Fn() -> Option<LogId>,
    ) -> Result<Self, StorageError> {
        let running = RunningLog::open(directory, options, fatal, hooks, applied)?;
        Ok(Self { running: Arc::new(running) })
    }

    /// Returns whether the log has the newest format.
    pub fn is_converted(&self) -> bool {
        matches!(self.running.core.lock().disk, Disk::Segments(_))
    }

    /// Starts the conversion to the newest format, after which earlier releases refuse the data
    /// directory. Does nothing during a conversion, or while entries are lost.
    pub fn convert(&self) -> Result<(), StorageError> {
        self.running.convert()
    }

    /// A reader of this log, independent of this value.
    pub fn reader(&self) -> LogReader {
        LogReader::new(self.running.clone())
    }

    /// Figures about this log, as of now.
    pub fn stats(&self) -> Result<LogStats, StorageError> {
        stats::collect(&self.running.core)
    }

    /// What was acknowledged and is lost: the node may not vote as if it had it. None once
    /// [`made_good`](Self::made_good).
    pub fn lost(&self) -> Option<LostRecord> {
        self.running.core.lock().lost
    }

    /// The last vote; none before the first. It is known here before whoever saves it is told that it is
    /// on the disk, and so before any candidate hears of it.
    pub fn last_vote(&self) -> Option<Vote> {
        self.running.core.lock().vote.as_ref().map(vote_from_openraft)
    }

    /// Follows the vote that is on its way to the disk.
    pub fn saving_vote(&self) -> watch::Receiver<Option<SavingVote>> {
        self.running.core.saving_vote.subscribe()
    }

    /// How long a write to the log has taken lately.
    pub fn write_time(&self) -> Duration {
        self.running.core.lock().write_time
    }

    /// Returns whether a write is taking much longer than usual for this disk.
    pub(crate) fn is_stalled(&self) -> bool {
        self.running.core.lock().is_stalled()
    }

    /// The last entry that is gone.
    pub fn purged(&self) -> Option<RaftLogId> {
        self.running.core.lock().purged
    }

    /// The index of the last entry that is known to be committed; 0 when none is.
    pub fn committed_index(&self) -> u64 {
        self.running.core.lock().committed.map_or(0, |committed| committed.index)
    }

    /// The node has again whatever it lost. Returns when the disk knows.
    pub async fn made_good(&self) -> Result<(), Arc<StorageError>> {
        match self.running.core.made_good().map_err(Arc::new)?.await {
            Ok(outcome) => outcome,
            Err(_gone) => Err(Arc::new(StorageError::ThreadPanicked { name: writer::THREAD_NAME })),
        }
    }

    /// The state holds the entries up to `index`: none of them is ever cut off again.
    pub fn is_applied(&self, index: u64) {
        self.running.core.is_applied(index);
    }

    /// Returns when whatever was appended before is on the disk, and openraft was told. Appends
    /// that come meanwhile wait.
    pub async fn flushed(&self) {
        self.running.core.flushed().await;
    }

    /// Refuses new writes, commits what is queued, and ends the writer thread. Blocks until then:
    /// on a runtime call it through `runtime::blocking`. Further calls do nothing. Reads go on.
    pub fn shutdown(&self) {
        self.running.shutdown();
    }
}
