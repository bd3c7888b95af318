//! The thread that makes writes durable: one batch, one record, one sync.
//!
//! While it waits for the disk the queue fills, and the next batch takes everything in it. This is
//! the group commit: the slower the disk, the more entries share a sync. A vote is written before
//! the rest of its batch, so the vote on disk is never older than the log.
//!
//! After a failure or a panic, the batch and everything queued fail with the error, the node's
//! [`FatalSink`](crate::storage::FatalSink) receives it, and the thread exits.

use std::mem;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use super::database::{DatabaseWriter, convert};
use super::log_core::{Batch, Disk, LogCore, WriterWork};
use super::record::Record;
use super::segments::SegmentWriter;
use super::vote::VoteSlots;
use super::write::{Outcome, Write};
use crate::clock;
use crate::consensus::{log_id_from_openraft, vote_from_openraft};
use crate::failpoint::crash_point;
use crate::runtime::panic_point;
use crate::storage::{StorageError, StorageHooks};

/// The thread's name.
pub(super) const THREAD_NAME: &str = "chainfire-log";

/// The destination of records, depending on the log format.
pub(super) enum Output {
    Segments(SegmentWriter),
    Database(Box<DatabaseWriter>),
}

/// The state of the writer thread.
pub(super) struct Writer {
    core: Arc<LogCore>,
    hooks: Arc<dyn StorageHooks>,
    output: Output,
    vote: VoteSlots,
    /// The allocation of the last record.
    buffer: Vec<u8>,
}

impl Writer {
    pub(super) fn new(
        core: Arc<LogCore>,
        hooks: Arc<dyn StorageHooks>,
        output: Output,
        vote: VoteSlots,
    ) -> Self {
        Self { core, hooks, output, vote, buffer: Vec::new() }
    }

    /// Writes batches until the log is closed or a write fails.
    pub(super) fn run(mut self) {
        let closes = self.write_all().is_ok();
        match self.output {
            Output::Database(writer) => writer.stop(closes),
            Output::Segments(writer) => {
                if closes && let Err(error) = writer.close() {
                    self.core.fail(Arc::new(error));
                }
            }
        }
    }

    fn write_all(&mut self) -> Outcome {
        loop {
            let mut database = match &mut self.output {
                Output::Database(writer) => Some(writer),
                Output::Segments(_) => None,
            };
            match self.core.take_batch(database.as_ref().and_then(|it| it.idle_wait())) {
                WriterWork::Batch(batch) => self.write_and_notify(batch)?,
                WriterWork::Idle => database.iter_mut().for_each(|it| it.offer_pending()),
                WriterWork::Successor(successor) => self.or_fail(|it| it.switch_to(successor))?,
                WriterWork::Closed => return Ok(()),
            }
        }
    }

    /// Runs `work`. An error or a panic fails the log, so inconsistent state is never used again.
    fn or_fail<T>(
        &mut self,
        work: impl FnOnce(&mut Self) -> Result<T, StorageError>,
    ) -> Result<T, Arc<StorageError>> {
        catch_unwind(AssertUnwindSafe(|| work(self)))
            .unwrap_or(Err(StorageError::ThreadPanicked { name: THREAD_NAME }))
            .map_err(|error| self.core.fail(Arc::new(error)))
    }

    fn write_and_notify(&mut self, batch: Batch) -> Outcome {
        let begin = clock::monotonic();
        match self.or_fail(|it| it.write(&batch)) {
            Ok((entries, bytes)) => {
                let took = begin.elapsed();
                self.core.complete(batch, took);
                self.hooks.log_committed(entries, bytes, took.as_secs_f64());
                Ok(())
            }
            Err(error) => {
                batch.finish(&Err(Arc::clone(&error)));
                Err(error)
            }
        }
    }

    /// Returns the number and the size of the entries written.
    fn write(&mut self, batch: &Batch) -> Result<(usize, usize), StorageError> {
        panic_point();
        let last = batch.last.as_ref().map(log_id_from_openraft);
        let mut record = Record::begin(mem::take(&mut self.buffer), last);
        let (mut count, mut bytes, mut vote) = (0, 0, None);
        for write in batch.writes() {
            bytes += record.push(write);
            match write {
                Write::Append(entries) => count += entries.len(),
                Write::SaveVote(saved) => vote = Some(vote_from_openraft(saved)),
                Write::Truncate(_) => crash_point("log.truncate"),
                Write::Purge(_) | Write::SaveCommitted(_) | Write::ClearLoss => {}
            }
        }
        crash_point("log.before_commit");
        if let Some(vote) = vote {
            crash_point("log.save_vote");
            self.vote.save(vote)?;
            crash_point("log.after_vote");
        }
        match &mut self.output {
            _ if record.is_empty() => {}
            Output::Segments(writer) => writer.write(&record)?,
            Output::Database(writer) => writer.write(batch, &record)?,
        }
        self.buffer = record.into_buffer();
        crash_point("log.after_commit");
        Ok((count, bytes))
    }

    fn switch_to(&mut self, mut successor: SegmentWriter) -> Result<(), StorageError> {
        let Output::Database(database) = &mut self.output else {
            unreachable!("a log is converted once")
        };
        convert::finish(database, &mut successor)?;
        self.core.lock().disk = Disk::Segments(Arc::clone(successor.segments()));
        if let Output::Database(database) =
            mem::replace(&mut self.output, Output::Segments(successor))
        {
            database.stop(false);
        }
        tracing::info!("converted the log to segments");
        Ok(())
    }
}
