//! Writes batches to the journal, and passes them to the checkpointer.
//!
//! The writer offers the journaled writes to the checkpointer when enough have accumulated, or when
//! it has been idle for a while. It waits for the checkpointer only when a segment is full, and at
//! shutdown. A large batch goes to the checkpointer immediately, together with all earlier writes.
//!
//! Every batch with log writes ends with a journal record, even a large one. If its newest meta
//! page is corrupt, LMDB silently falls back to the previous transaction. Only the journal can show
//! that this lost writes.

use std::sync::Arc;
use std::sync::mpsc::{self, SyncSender, TrySendError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use super::checkpointer::{self, Checkpoint, Checkpointer};
use super::journal::Journal;
use super::{Database, LogTables};
use crate::clock;
use crate::storage::log::log_core::{Batch, LogCore};
use crate::storage::log::record::Record;
use crate::storage::log::write::Write;
use crate::storage::{StorageError, StorageHooks};

/// A larger batch bypasses the journal, because writing it twice takes longer than the extra syncs
/// of a commit to the tables.
const JOURNALED_BYTES_MAX: usize = 512 * 1_024;

/// The minimum interval before an idle checkpoint, as a multiple of `checkpoint_when_idle_for`. A
/// checkpoint rewrites several pages of the tables, which is many times what a single write takes
/// in the journal.
const IDLE_CHECKPOINT_SPACING: u32 = 10;

/// The only writer of a log in format 2.
pub(in crate::storage::log) struct DatabaseWriter {
    core: Arc<LogCore>,
    pub(super) tables: LogTables,
    journal: Journal,
    checkpointer: JoinHandle<()>,
    checkpoints: SyncSender<Checkpoint>,
    /// Journaled writes that have not been sent to the checkpointer yet.
    pending: Vec<Write>,
    /// The sequence number of the last of them, as assigned by `LogCore`.
    pending_sequence: u64,
    /// The bytes journaled since the last offer to the checkpointer.
    unoffered_bytes: usize,
    /// The time of the last offer.
    offered: Instant,
}

impl DatabaseWriter {
    pub(in crate::storage::log) fn start(
        Database { tables, journal, recovered }: Database,
        core: Arc<LogCore>,
        hooks: Arc<dyn StorageHooks>,
    ) -> Result<Self, StorageError> {
        // The channel must have no buffer. The documentation of `checkpointer` explains why.
        let (checkpoints, taken) = mpsc::sync_channel(0);
        let purged = recovered.purged.map(|log_id| log_id.index);
        let work = Checkpointer::new(
            core.clone(),
            tables.clone(),
            hooks,
            taken,
            purged,
            journal.sequence(),
        );
        let checkpointer = core.fatal.run_job(checkpointer::THREAD_NAME, move || work.run())?;
        Ok(Self {
            core,
            tables,
            journal,
            checkpointer,
            checkpoints,
            pending: Vec::new(),
            pending_sequence: 0,
            unoffered_bytes: 0,
            offered: clock::monotonic(),
        })
    }

    /// Returns how long to wait for a write before offering the pending writes to the checkpointer.
    pub(in crate::storage::log) fn idle_wait(&self) -> Option<Duration> {
        let idle = self.core.options.checkpoint_when_idle_for;
        let since = clock::monotonic().saturating_duration_since(self.offered);
        let spacing = idle.saturating_mul(IDLE_CHECKPOINT_SPACING).saturating_sub(since);
        (!self.pending.is_empty()).then(|| idle.max(spacing))
    }

    /// Returns when the batch, which `record` encodes, is durable.
    pub(in crate::storage::log) fn write(
        &mut self,
        batch: &Batch,
        record: &Record,
    ) -> Result<(), StorageError> {
        let is_journaled = record.body().len() <= JOURNALED_BYTES_MAX
            && self.journal.fits_in_empty_segment(record);
        if is_journaled {
            self.write_record(record)?;
        }
        self.pending.extend(batch.writes().cloned());
        self.pending_sequence = batch.sequence;
        if is_journaled {
            self.unoffered_bytes += record.body().len();
            if self.unoffered_bytes >= self.core.options.checkpoint_bytes {
                self.offer_pending();
            }
            return Ok(());
        }
        // The batch consumes a record number. If the tables lose it, the record before this empty
        // one is missing, and recovery reports the gap like any other.
        self.journal.skip_record();
        self.checkpoint()?;
        let empty = Record::begin(Vec::new(), record.last());
        if self.journal.fits_in_empty_segment(&empty) { self.write_record(&empty) } else { Ok(()) }
    }

    /// Writes a record that fits a segment, to the other segment if this one is full.
    fn write_record(&mut self, record: &Record) -> Result<(), StorageError> {
        if !self.journal.fits_in_current_segment(record) {
            self.send_checkpoint(None)?;
            self.journal.switch();
        }
        self.journal.write(record)
    }

    /// Returns when the tables hold every write.
    pub(super) fn checkpoint(&mut self) -> Result<(), StorageError> {
        let (done, outcome) = mpsc::channel();
        self.send_checkpoint(Some(done))?;
        outcome.recv().map_err(|_| self.checkpointer_failed())
    }

    /// Sends the pending writes to the checkpointer if it is idle.
    pub(in crate::storage::log) fn offer_pending(&mut self) {
        let checkpoint = self.pending_checkpoint(None);
        if let Err(TrySendError::Full(kept) | TrySendError::Disconnected(kept)) =
            self.checkpoints.try_send(checkpoint)
        {
            self.pending = kept.writes;
        }
    }

    /// Sends the pending writes to the checkpointer. Returns once all earlier checkpoints are in
    /// the tables.
    fn send_checkpoint(&mut self, done: Option<mpsc::Sender<()>>) -> Result<(), StorageError> {
        let checkpoint = self.pending_checkpoint(done);
        self.checkpoints.send(checkpoint).map_err(|_| self.checkpointer_failed())
    }

    /// Stops the checkpointer, which reports its own failures. `closes` records a clean shutdown.
    pub(in crate::storage::log) fn stop(mut self, closes: bool) {
        if closes {
            let checkpoint = Checkpoint { closes, ..self.pending_checkpoint(None) };
            let _failed = self.checkpoints.send(checkpoint);
        }
        drop(self.checkpoints);
        let _ended = self.checkpointer.join();
    }

    fn pending_checkpoint(&mut self, done: Option<mpsc::Sender<()>>) -> Checkpoint {
        (self.unoffered_bytes, self.offered) = (0, clock::monotonic());
        Checkpoint {
            writes: std::mem::take(&mut self.pending),
            journal_sequence: self.journal.sequence(),
            journal_position: self.journal.position(),
            closes: false,
            sequence: self.pending_sequence,
            done,
        }
    }

    /// Returns the error that the checkpointer reported before it exited.
    fn checkpointer_failed(&self) -> StorageError {
        self.core.lock().refusal()
    }
}
