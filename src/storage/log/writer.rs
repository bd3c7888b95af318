//! The thread that makes writes durable: one batch, one journal record, one sync.
//!
//! It blocks for as long as the disk takes, so it has a thread of its own, and the runtime's
//! threads never wait. While it waits, the queue fills, and the next batch takes everything in it.
//! This is the group commit: the slower the disk, the more entries share a sync.
//!
//! The thread offers the journal's writes to the checkpointer when enough have gathered, and when there
//! was nothing to write for a while. It waits until they are taken only when a segment is full, and at
//! the end. A large batch goes to the checkpointer at once, together with everything before it. A vote is
//! written before the rest of its batch: it may be ahead of the log, never behind it.
//!
//! Every batch with log writes ends with a journal record, a large one too. LMDB falls back to the
//! previous transaction without an error when its newest meta page is damaged; only the journal can
//! show that this lost something.
//!
//! On failure, or after a panic, the batch and everything queued fail with the error, the node is
//! told through its [`FatalSink`](crate::storage::FatalSink), and the thread ends.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::mpsc::{self, SyncSender, TrySendError};
use std::time::{Duration, Instant};

use super::checkpointer::Checkpoint;
use super::journal::{Journal, Record};
use super::log_core::{Batch, LogCore, Taken};
use super::vote::VoteSlots;
use super::write::Write;
use crate::clock;
use crate::consensus::{log_id_from_openraft, vote_from_openraft};
use crate::failpoint::crash_point;
use crate::runtime::panic_point;
use crate::storage::{StorageError, StorageHooks};

/// The thread's name.
pub(super) const THREAD_NAME: &str = "chainfire-log";

/// The entries of a larger batch skip the journal: writing them twice takes longer than the syncs that
/// the tables need (ADR 0034).
const JOURNALED_BYTES_MAX: usize = 512 * 1_024;

/// An idle checkpoint follows the last one by at least this many times `checkpoint_when_idle_for`. It
/// rewrites several pages of the tables, which is many times what a lone write takes in the journal.
const IDLE_CHECKPOINT_SPACING: u32 = 10;

/// The writer thread's own state.
pub(super) struct Writer {
    core: Arc<LogCore>,
    hooks: Arc<dyn StorageHooks>,
    journal: Journal,
    vote: VoteSlots,
    checkpoints: SyncSender<Checkpoint>,
    /// Writes in the journal that the checkpointer was not given yet.
    pending: Vec<Write>,
    /// The number of the last of them, as the memory counts.
    pending_sequence: u64,
    /// Bytes of entries written since the checkpointer was last offered any.
    unoffered_bytes: usize,
    /// When that was.
    offered: Instant,
    /// Scratch: of a record, and of an entry in it.
    buffer: Vec<u8>,
    scratch: Vec<u8>,
}

/// What one batch wrote.
#[derive(Clone, Copy, Debug, Default)]
struct Written {
    entries: usize,
    bytes: usize,
    /// Whether it is in the tables already, and not in the journal.
    checkpointed: bool,
}

impl Writer {
    pub(super) fn new(
        core: Arc<LogCore>,
        hooks: Arc<dyn StorageHooks>,
        journal: Journal,
        vote: VoteSlots,
        checkpoints: SyncSender<Checkpoint>,
    ) -> Self {
        Self {
            core,
            hooks,
            journal,
            vote,
            checkpoints,
            pending: Vec::new(),
            pending_sequence: 0,
            unoffered_bytes: 0,
            offered: clock::monotonic(),
            buffer: Vec::new(),
            scratch: Vec::new(),
        }
    }

    /// Writes batches until the log is closed or a write fails.
    pub(super) fn run(mut self) {
        loop {
            let wait_max = (!self.pending.is_empty()).then(|| self.idle_wait());
            match self.core.take_batch(wait_max) {
                Taken::Batch(batch) => {
                    if !self.write_and_answer(batch) {
                        return;
                    }
                }
                Taken::Idle => self.offer_pending(),
                Taken::Closed => {
                    // A failure is the log's already: the checkpointer told it.
                    let _failed = self.close();
                    return;
                }
            }
        }
    }

    /// Returns how long to wait for a write before what is pending is offered.
    fn idle_wait(&self) -> Duration {
        let idle = self.core.options.checkpoint_when_idle_for;
        let since = clock::monotonic().saturating_duration_since(self.offered);
        idle.max(idle.saturating_mul(IDLE_CHECKPOINT_SPACING).saturating_sub(since))
    }

    /// Whether it could be written.
    fn write_and_answer(&mut self, batch: Batch) -> bool {
        let begin = clock::monotonic();
        // Nothing of what a panic leaves half done is used again.
        let outcome = catch_unwind(AssertUnwindSafe(|| {
            panic_point();
            self.write(&batch)
        }))
        .unwrap_or(Err(StorageError::ThreadPanicked { name: THREAD_NAME }));
        match outcome {
            Ok(written) => {
                let took = begin.elapsed();
                let sequence = batch.sequence;
                let writes = self.core.complete(batch, took);
                if !written.checkpointed {
                    self.pending.extend(writes);
                    self.pending_sequence = sequence;
                    self.unoffered_bytes += written.bytes;
                }
                if self.unoffered_bytes >= self.core.options.checkpoint_bytes {
                    self.offer_pending();
                }
                self.hooks.log_committed(written.entries, written.bytes, took.as_secs_f64());
                true
            }
            Err(error) => {
                let error = self.core.fail(Arc::new(error));
                batch.finish(&Err(error));
                false
            }
        }
    }

    fn write(&mut self, batch: &Batch) -> Result<Written, StorageError> {
        let mut written = Written::default();
        let last = batch.last.as_ref().map(log_id_from_openraft);
        let mut record = Record::begin(std::mem::take(&mut self.buffer), last);
        let mut vote = None;
        for write in batch.writes() {
            written.bytes += record.push(write, &mut self.scratch);
            match write {
                Write::Append(entries) => written.entries += entries.len(),
                Write::SaveVote(saved) => vote = Some(vote_from_openraft(saved)),
                Write::Truncate(_) => crash_point("log.truncate"),
                Write::Purge(_) | Write::SaveCommitted(_) | Write::MadeGood => {}
            }
        }
        crash_point("log.before_commit");
        if let Some(vote) = vote {
            crash_point("log.save_vote");
            self.vote.save(vote)?;
        }
        if record.is_empty() {
            self.buffer = record.into_buffer();
        } else if written.bytes <= JOURNALED_BYTES_MAX && self.journal.takes(&record) {
            self.write_record(record)?;
        } else {
            // The batch uses up a record number. Tables that lose it lack the record before this
            // empty one, which recovery reports like any other gap.
            self.journal.skip_record();
            self.write_through(batch)?;
            let empty = Record::begin(record.into_buffer(), last);
            if self.journal.takes(&empty) {
                self.write_record(empty)?;
            }
            written.checkpointed = true;
        }
        crash_point("log.after_commit");
        Ok(written)
    }

    /// Writes a record that fits a segment, to the other segment if this one is full.
    fn write_record(&mut self, record: Record) -> Result<(), StorageError> {
        if !self.journal.has_room(&record) {
            self.hand_over(None)?;
            self.journal.switch();
        }
        self.buffer = self.journal.write(record)?;
        Ok(())
    }

    /// Puts the batch, and all that is before it, into the tables.
    fn write_through(&mut self, batch: &Batch) -> Result<(), StorageError> {
        self.pending.extend(batch.writes().cloned());
        self.pending_sequence = batch.sequence;
        let (done, outcome) = mpsc::channel();
        self.hand_over(Some(done))?;
        outcome.recv().map_err(|_| self.checkpointer_failed())
    }

    /// Gives the checkpointer what is pending, when it has nothing to do.
    fn offer_pending(&mut self) {
        let checkpoint = self.pending_checkpoint(None);
        if let Err(TrySendError::Full(kept) | TrySendError::Disconnected(kept)) =
            self.checkpoints.try_send(checkpoint)
        {
            self.pending = kept.writes;
        }
    }

    /// Gives the checkpointer what is pending. Returns when all that it was given before is in
    /// the tables.
    fn hand_over(&mut self, done: Option<mpsc::Sender<()>>) -> Result<(), StorageError> {
        let checkpoint = self.pending_checkpoint(done);
        self.checkpoints.send(checkpoint).map_err(|_| self.checkpointer_failed())
    }

    /// Gives the checkpointer what is pending, as the last.
    fn close(&mut self) -> Result<(), StorageError> {
        let checkpoint = Checkpoint { closes: true, ..self.pending_checkpoint(None) };
        self.checkpoints.send(checkpoint).map_err(|_| self.checkpointer_failed())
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

    /// It told the log why before it went away.
    fn checkpointer_failed(&self) -> StorageError {
        self.core.lock().refusal()
    }
}
