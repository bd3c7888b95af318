//! The thread that moves writes from the journal into the tables, many in one transaction.
//!
//! Only the writer thread ever waits for it: when both segments of the journal are full, or when a
//! batch bypasses the journal.
//!
//! An LMDB write transaction is bound to the thread that began it, so this thread runs all of them.
//! It also deletes a bounded number of purged entries in each transaction. When it has nothing else
//! to write, it continues deleting in separate transactions.
//!
//! Checkpoints arrive over a rendezvous channel, so the writer's send returns only when this thread
//! receives the checkpoint. By then all earlier checkpoints are in the tables, and their segment
//! can be reused.
//!
//! After a failure or a panic, the thread exits and the log rejects all further writes. Every
//! acknowledged write is still in the journal.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, TryRecvError};

use super::journal::JournalPosition;
use super::tables::{LogTables, TablesTxn};
use crate::clock;
use crate::failpoint::crash_point;
use crate::runtime::panic_point;
use crate::storage::log::log_core::LogCore;
use crate::storage::log::write::Write;
use crate::storage::{StorageError, StorageHooks};

/// The thread's name.
pub(super) const THREAD_NAME: &str = "chainfire-log-tables";

/// Writes to commit to the tables.
pub(super) struct Checkpoint {
    /// The writes since the previous checkpoint, in order.
    pub(super) writes: Vec<Write>,
    /// The number of the last journal record that this checkpoint covers.
    pub(super) journal_sequence: u64,
    /// The position of the next journal record.
    pub(super) journal_position: JournalPosition,
    /// Whether the log is closing, so that no record follows.
    pub(super) closes: bool,
    /// The sequence number of the last write, as assigned by `LogCore`.
    pub(super) sequence: u64,
    /// Notified once the writes are in the tables.
    pub(super) done: Option<Sender<()>>,
}

/// The state of the checkpointer thread.
pub(super) struct Checkpointer {
    core: Arc<LogCore>,
    tables: LogTables,
    hooks: Arc<dyn StorageHooks>,
    checkpoints: Receiver<Checkpoint>,
    /// Purged entries up to this index may still be on disk.
    purge_target: Option<u64>,
    /// The number of the last journal record that the tables hold.
    journal_sequence: u64,
    /// A reusable buffer for encoding.
    buffer: Vec<u8>,
}

impl Checkpointer {
    pub(super) fn new(
        core: Arc<LogCore>,
        tables: LogTables,
        hooks: Arc<dyn StorageHooks>,
        checkpoints: Receiver<Checkpoint>,
        purge_target: Option<u64>,
        journal_sequence: u64,
    ) -> Self {
        Self {
            core,
            tables,
            hooks,
            checkpoints,
            purge_target,
            journal_sequence,
            buffer: Vec::new(),
        }
    }

    /// Runs until the writer thread disconnects or a write fails.
    pub(super) fn run(mut self) {
        while let Some(next) = self.next() {
            // State that a panic leaves inconsistent is never used again.
            let outcome = catch_unwind(AssertUnwindSafe(|| {
                panic_point();
                self.commit(next.as_ref())
            }))
            .unwrap_or(Err(StorageError::ThreadPanicked { name: THREAD_NAME }));
            if let Err(error) = outcome {
                self.core.fail(Arc::new(error));
                return;
            }
            let Some(checkpoint) = next else { continue };
            self.core.checkpointed(checkpoint.sequence);
            if let Some(done) = checkpoint.done {
                // The send fails only if the writer has panicked.
                let _ = done.send(());
            }
        }
    }

    /// Returns the next checkpoint, `Some(None)` if there are only purged entries to delete, or
    /// `None` once the writer has disconnected.
    #[expect(clippy::option_option, reason = "disconnected, only purging, or a checkpoint")]
    fn next(&self) -> Option<Option<Checkpoint>> {
        if self.purge_target.is_none() {
            return self.checkpoints.recv().ok().map(Some);
        }
        match self.checkpoints.try_recv() {
            Ok(checkpoint) => Some(Some(checkpoint)),
            Err(TryRecvError::Empty) => Some(None),
            Err(TryRecvError::Disconnected) => None,
        }
    }

    fn commit(&mut self, checkpoint: Option<&Checkpoint>) -> Result<(), StorageError> {
        // Even an empty record must be checkpointed, because its segment is about to be
        // overwritten.
        let nothing_new = checkpoint.is_none_or(|checkpoint| {
            checkpoint.journal_sequence == self.journal_sequence && !checkpoint.closes
        });
        if nothing_new && self.purge_target.is_none() {
            return Ok(());
        }
        let begin = clock::monotonic();
        let tables = self.tables.clone();
        let mut txn = tables.begin()?;
        let mut appended = 0;
        if let Some(checkpoint) = checkpoint {
            for write in &checkpoint.writes {
                tables.apply(&mut txn, write, &mut self.buffer)?;
                match write {
                    Write::Append(entries) => appended += entries.len(),
                    Write::Purge(log_id) => self.purge_target = Some(log_id.index),
                    Write::SaveVote(_)
                    | Write::Truncate(_)
                    | Write::SaveCommitted(_)
                    | Write::ClearLoss => {}
                }
            }
            self.journal_sequence = checkpoint.journal_sequence;
            if let Some(journal) = &mut txn.record.journal {
                journal.sequence = checkpoint.journal_sequence;
                journal.position = checkpoint.journal_position;
                journal.closed = checkpoint.closes;
            }
        }
        self.delete_purged(&mut txn, appended)?;
        crash_point("log.before_checkpoint");
        tables.commit(txn)?;
        crash_point("log.after_checkpoint");
        self.hooks.log_checkpointed(appended, begin.elapsed().as_secs_f64());
        Ok(())
    }

    /// Deletes a bounded number of purged entries.
    fn delete_purged(
        &mut self,
        txn: &mut TablesTxn<'_>,
        appended: usize,
    ) -> Result<(), StorageError> {
        let Some(target) = self.purge_target else { return Ok(()) };
        let keep_up = appended as u64 * 2;
        let count_max = self.core.options.purge_entries_per_commit.max(keep_up).max(1);
        if self.tables.delete_purged(txn, target, count_max)? {
            crash_point("log.purge");
        } else {
            self.purge_target = None;
        }
        Ok(())
    }
}
