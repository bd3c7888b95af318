//! Opens a log in either format, and owns its threads.

use std::path::Path;
use std::sync::Arc;
use std::thread::JoinHandle;

use parking_lot::Mutex;

use super::database::{self, DatabaseWriter, convert};
use super::log_core::{Disk, LogCore};
use super::options::LogOptions;
use super::rebuild;
use super::segments::{SegmentWriter, Segments};
use super::vote::VoteSlots;
use super::writer::{self, Output, Writer};
use crate::consensus::vote_to_openraft;
use crate::runtime::panic_point;
use crate::storage::directory::format;
use crate::storage::pages::verify_pages;
use crate::storage::{DataDir, FatalSink, StorageError, StorageHooks};
use crate::types::{LogId, Vote};

/// An open log, shared by its handles and readers. Dropping the last of them stops the threads.
pub(super) struct RunningLog {
    pub(super) core: Arc<LogCore>,
    hooks: Arc<dyn StorageHooks>,
    threads: Mutex<Vec<JoinHandle<()>>>,
    /// Stays locked while the log is open.
    directory: DataDir,
}

impl RunningLog {
    /// See [`LogStore::open_with_state`](super::LogStore::open_with_state).
    pub(super) fn open(
        directory: &DataDir,
        options: LogOptions,
        fatal: FatalSink,
        hooks: Arc<dyn StorageHooks>,
        applied: &dyn Fn() -> Option<LogId>,
    ) -> Result<Self, StorageError> {
        let path = directory.log_path();
        rebuild::check_undamaged(&path)?;
        let new_core = |disk, recovered, vote: Option<Vote>| {
            let vote = vote.as_ref().map(vote_to_openraft);
            Arc::new(LogCore::new(path.clone(), disk, recovered, vote, options, fatal.clone()))
        };
        let (core, output, slots) = if database::is_in_use(&path)? {
            if directory.has_fault_mark() {
                verify_database(&path)?;
            }
            let (opened, (slots, vote)) = database::open(&path, &options)?;
            let disk = Disk::Database(Arc::new(opened.tables.clone()));
            let core = new_core(disk, opened.recovered.clone(), vote);
            let writer = DatabaseWriter::start(opened, core.clone(), hooks.clone())?;
            (core, Output::Database(Box::new(writer)), slots)
        } else {
            let (slots, vote) = VoteSlots::open(&path, false)?;
            let writer =
                SegmentWriter::start(Segments::open(&path, applied)?, &fatal, hooks.clone())?;
            database::remove(&path)?;
            let segments = writer.segments();
            let core = new_core(Disk::Segments(segments.clone()), segments.recovered(), vote);
            (core, Output::Segments(writer), slots)
        };
        let writer = Writer::new(core.clone(), hooks.clone(), output, slots);
        let threads = vec![fatal.run_thread(writer::THREAD_NAME, move || writer.run())?];
        Ok(Self { core, hooks, threads: Mutex::new(threads), directory: directory.clone() })
    }

    /// See [`LogStore::convert`](super::LogStore::convert).
    pub(super) fn convert(&self) -> Result<(), StorageError> {
        // Held during a shutdown.
        let Some(mut threads) = self.threads.try_lock() else { return Ok(()) };
        let mut state = self.core.lock();
        let Disk::Database(tables) = state.disk.clone() else { return Ok(()) };
        if state.is_converting || state.lost.is_some() || state.check_open().is_err() {
            return Ok(());
        }
        let (core, hooks, directory) =
            (self.core.clone(), self.hooks.clone(), self.directory.clone());
        threads.retain(|thread| !thread.is_finished());
        threads.push(self.core.fatal.run_job("log-conversion", move || {
            panic_point();
            match format::raise(directory.path())
                .and_then(|()| convert::prepare(&core, &tables, hooks))
            {
                Ok(()) | Err(StorageError::ShutDown) => {}
                Err(error) if error.is_damage() => drop(core.read_failed(error)),
                Err(error) => {
                    tracing::warn!(%error, "cannot convert the log to segments; will retry");
                    core.lock().is_converting = false;
                }
            }
        })?);
        state.is_converting = true;
        Ok(())
    }

    /// See [`LogStore::shutdown`](super::LogStore::shutdown).
    pub(super) fn shutdown(&self) {
        self.core.close();
        for thread in self.threads.lock().drain(..) {
            // A panic has already been reported.
            let _ended = thread.join();
        }
    }
}

/// Joins the threads, so that all files are closed once the last owner is dropped.
impl Drop for RunningLog {
    fn drop(&mut self) {
        self.shutdown();
    }
}

impl std::fmt::Debug for RunningLog {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.core.fmt(f)
    }
}

fn verify_database(path: &Path) -> Result<(), StorageError> {
    tracing::warn!("the last run crashed; verifying the log");
    let Err(error) = verify_pages(path) else { return Ok(()) };
    // Record the corruption, because the fault mark may be cleared before the next start.
    rebuild::note_damage(path, &error)?;
    Err(error)
}
