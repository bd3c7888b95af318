//! Opening a log, and the two threads that write it.
//!
//! Opening takes three steps: open the tables and the vote; move what an earlier run left in the
//! journal into the tables; begin an empty journal. The threads start after that.

use std::path::Path;
use std::sync::{Arc, mpsc};
use std::thread::JoinHandle;

use parking_lot::Mutex;

use super::checkpointer::{self, Checkpointer};
use super::journal::{self, Journal, Loss, Replay};
use super::log_core::LogCore;
use super::meta_layout::{JournalRecord, LogRecord, LostRecord};
use super::options::LogOptions;
use super::rebuild;
use super::tables::LogTables;
use super::vote::VoteSlots;
use super::writer::{self, Writer};
use crate::consensus::vote_to_openraft;
use crate::entropy;
use crate::storage::pages::verify_pages;
use crate::storage::{DataDir, FatalSink, StorageError, StorageHooks};

/// What the handles and the readers of one log share. The last of them ends the threads.
#[derive(Debug)]
pub(super) struct RunningLog {
    pub(super) core: Arc<LogCore>,
    /// The checkpointer's, then the writer's.
    threads: Mutex<Vec<JoinHandle<()>>>,
    /// Keeps the directory locked as long as the environment is open.
    _directory: DataDir,
}

impl RunningLog {
    /// See [`LogStore::open`](super::LogStore::open).
    pub(super) fn open(
        directory: &DataDir,
        options: LogOptions,
        fatal: FatalSink,
        hooks: Arc<dyn StorageHooks>,
    ) -> Result<Self, StorageError> {
        let path = directory.log_path();
        if directory.is_suspect() {
            tracing::warn!("the last run crashed; verifying the log");
            if let Err(error) = verify_pages(&path) {
                // The next start does not suspect it any more.
                if error.is_damage() {
                    rebuild::note_damage(&path, &error)?;
                }
                return Err(error);
            }
        }
        rebuild::check_undamaged(&path)?;
        let tables = LogTables::open(&path, &options)?;
        let new = tables.is_new()?;
        let (slots, vote) = VoteSlots::open(&path, new)?;
        if new {
            tables.begin_log()?;
        }
        let journal = open_journal(&path, &tables, &options)?;
        let recovered = tables.recover()?;
        let purge_target = recovered.purged.map(|log_id| log_id.index);
        let vote = vote.as_ref().map(vote_to_openraft);
        let core = Arc::new(LogCore::new(tables, recovered, vote, options, fatal.clone()));

        // Without a queue: see the head of `checkpointer`.
        let (hand_over, checkpoints) = mpsc::sync_channel(0);
        let checkpointer = Checkpointer::new(
            core.clone(),
            hooks.clone(),
            checkpoints,
            purge_target,
            journal.sequence(),
        );
        let writer = Writer::new(core.clone(), hooks, journal, slots, hand_over);
        let threads = vec![
            fatal.run_thread(checkpointer::THREAD_NAME, move || checkpointer.run())?,
            fatal.run_thread(writer::THREAD_NAME, move || writer.run())?,
        ];
        Ok(Self { core, threads: Mutex::new(threads), _directory: directory.clone() })
    }

    /// See [`LogStore::shutdown`](super::LogStore::shutdown).
    pub(super) fn shutdown(&self) {
        self.core.close();
        let mut threads = self.threads.lock();
        // The writer first: when it is gone the checkpointer ends too.
        while let Some(thread) = threads.pop() {
            // A panic of the thread was caught on it and reported by it.
            let _ended = thread.join();
        }
    }
}

/// The last owner ends the thread, so that the environment is closed when it is gone.
impl Drop for RunningLog {
    fn drop(&mut self) {
        self.shutdown();
    }
}

/// Puts what an earlier run left in the journal into the tables, and begins the journal anew.
fn open_journal(
    directory: &Path,
    tables: &LogTables,
    options: &LogOptions,
) -> Result<Journal, StorageError> {
    let held = tables.journal()?;
    let was_open = held.is_some_and(|held| !held.closed);
    let Replay { writes, sequence, mut loss, damaged } = match &held {
        Some(held) => journal::replay(directory, held)?,
        None => Replay::default(),
    };
    if !was_open {
        loss = journal::later_run(directory, held.as_ref())?;
    }
    if was_open || loss.is_some() {
        // Nothing of the segments is needed afterwards, so they may be made anew.
        tables.replay(&writes, |record| {
            if let Some(loss) = &loss {
                note_loss(record, loss, directory);
            }
            if let Some(journal) = &mut record.journal {
                (journal.sequence, journal.closed) = (sequence, true);
            }
        })?;
    }
    let (segment_bytes, salt) =
        (journal::segment_bytes(options.journal_segment_bytes), entropy::draw());
    let anew = damaged || loss.is_some();
    let journal = Journal::create(directory, segment_bytes, salt, sequence, anew)?;
    tables.replay(&[], |record| {
        record.journal = (segment_bytes > 0).then(|| JournalRecord {
            salt,
            segment_bytes: segment_bytes as u64,
            sequence,
            position: journal.position(),
            closed: false,
        });
    })?;
    // Without the salt no record can be replayed.
    tables.repeat_commit()?;
    Ok(journal)
}

/// Remembers that acknowledged entries are gone, unless those that are there are all.
fn note_loss(record: &mut LogRecord, loss: &Loss, directory: &Path) {
    let lost = LostRecord { last: loss.last };
    let (path, reason) = (directory.display(), &loss.reason);
    if lost.last.is_some_and(|last| record.last >= Some(last)) {
        tracing::warn!(%path, reason, "the log's journal is damaged; no entry is lost");
        return;
    }
    record.lost = Some(lost.and(record.lost));
    let (kept, lost) = (record.last.map_or(0, |last| last.index), lost.last.map(|last| last.index));
    tracing::error!(
        %path, reason, record = loss.record, last_entry = kept, lost_up_to = lost,
        "the log's journal is damaged and acknowledged entries are lost; the node does not vote \
         until a leader has given them to it again"
    );
}
