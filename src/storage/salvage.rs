//! Saves a snapshot from the directory of a stopped node, without a cluster. This is the last
//! resort when a majority of the members is permanently lost and only one survivor's directory
//! remains.
//!
//! The state on disk lags behind the log, so the log may hold acknowledged entries that the state
//! lacks. All entries of the log are therefore applied, including those that the survivor did not
//! know to be committed. That may be more than the old cluster committed, so the work is done on a
//! copy. The survivor's directory stays unchanged, and can be started again if the other members
//! return.
//!
//! A copy of the [links in `member`](member_links) is read too. It has a state, but no log.
//!
//! # On failure
//! The copy is removed, and no snapshot file is left.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use futures_util::stream;
use openraft::storage::{RaftLogReader as _, RaftLogStorage as _, RaftStateMachine as _};

use super::directory::{create_directories, holds_data, member_links};
use super::log::{LogOptions, LogStore, reset};
use super::migrate::{convert_log, prepare_directory};
use super::names::{DATABASE, FORMAT, IDENTITY, INCOMING, LOG, SNAPSHOTS, STATE};
use super::repair::{DistrustMark, applied_on_disk};
use super::snapshot::SnapshotFile;
use super::state::{EpochDirectory, HistoryPins, StateOptions, StateStore, summary_of, verify};
use super::{DataDir, FatalSink, Identity, NoHooks, StorageError, durable_file};
use crate::types::Distrust;

/// The suffix of the temporary copy, which is created next to the snapshot file.
const COPY_SUFFIX: &str = ".copy";
/// The parts that are copied: the log, the state, and the files that identify the directory.
const COPIED: [&str; 4] = [FORMAT, IDENTITY, LOG, STATE];
/// The other required subdirectories, which are created empty.
const EMPTY: [&str; 2] = [SNAPSHOTS, INCOMING];

/// The result of a salvage.
#[derive(Clone, Debug)]
pub struct Salvaged {
    /// The snapshot file, which has been verified.
    pub file: SnapshotFile,
    /// The number of log entries that the state on disk lacked.
    pub replayed: u64,
    /// Whether corruption of the log has lost acknowledged entries.
    pub lost_entries: bool,
    /// Whether the source was a copy of `member`, which has no log.
    pub lacks_log: bool,
    /// Why the node did not trust its state, or `None` if it did.
    pub distrusted: Option<Distrust>,
}

/// Saves a snapshot of the stopped node in `data_dir` to `path`, which must not exist.
///
/// # Errors
/// The directory is in use, corrupt or not a data directory, the file already exists, or the disk
/// is full.
pub async fn save_from_directory(
    data_dir: &Path,
    path: &Path,
    log: LogOptions,
    state: StateOptions,
) -> Result<Salvaged, StorageError> {
    let already_exists = |path: &Path| StorageError::NotEmpty {
        path: path.parent().unwrap_or(Path::new("")).to_owned(),
        found: path.file_name().unwrap_or_default().to_string_lossy().into_owned(),
    };
    let mut name = path.as_os_str().to_owned();
    name.push(COPY_SUFFIX);
    let copy = PathBuf::from(name);
    if let Some(found) = [path, &copy].into_iter().find(|it| it.exists()) {
        return Err(already_exists(found));
    }
    if let Some(links) = member_links::find_copy(data_dir).filter(|_| !holds_data(data_dir)) {
        copy_links(&links, &copy, state.map_bytes)?;
        let saved = save_and_remove(&copy, Ok(()), path, log, state).await?;
        return Ok(Salvaged { lacks_log: true, ..saved });
    }
    // Holding the lock keeps a node from starting on the directory.
    let original = DataDir::open_existing(data_dir)?;
    super::newer::refuse(original.path())?;
    let distrusted = DistrustMark::read(original.path())?;
    let copied = copy_parts(original.path(), &copy);
    let saved = save_and_remove(&copy, copied, path, log, state).await?;
    Ok(Salvaged { distrusted, ..saved })
}

/// Saves the copy if it was `copied` in full, and removes it in any case.
async fn save_and_remove(
    copy: &Path,
    copied: Result<(), StorageError>,
    path: &Path,
    log: LogOptions,
    state: StateOptions,
) -> Result<Salvaged, StorageError> {
    let saved = match copied {
        Ok(()) => save_copy(copy, path, log, state).await,
        Err(error) => Err(error),
    };
    let removed = fs::remove_dir_all(copy);
    let saved = saved?;
    removed.map_err(|source| StorageError::io("remove", copy, source))?;
    Ok(saved)
}

/// Creates a data directory with the state in `links`, and an empty log.
fn copy_links(links: &Path, to: &Path, map_bytes: u64) -> Result<(), StorageError> {
    let identity = Identity::read(&links.join(IDENTITY))?;
    let node_id = identity.node_id;
    DataDir::create_filled(to, identity, |directory| {
        let state = directory.join(STATE);
        let epoch = EpochDirectory::find(&state)?;
        create_directories(&epoch.path())?;
        copy(&links.join(DATABASE), &epoch.path().join(DATABASE))?;
        // The node may have been writing while its file was copied.
        verify(&epoch.path())?;
        epoch.make_current()?;
        reset(&directory.join(LOG), summary_of(&state, map_bytes)?.applied, node_id)
    })
}

fn copy_parts(from: &Path, to: &Path) -> Result<(), StorageError> {
    create_directories(to)?;
    for name in COPIED {
        copy(&from.join(name), &to.join(name))?;
    }
    for name in EMPTY {
        create_directories(&to.join(name))?;
    }
    Ok(())
}

fn copy(from: &Path, to: &Path) -> Result<(), StorageError> {
    let failed = |source| StorageError::io("copy", from, source);
    if !from.is_dir() {
        return fs::copy(from, to).map(drop).map_err(failed);
    }
    create_directories(to)?;
    for entry in fs::read_dir(from).map_err(failed)? {
        let entry = entry.map_err(failed)?;
        copy(&entry.path(), &to.join(entry.file_name()))?;
    }
    Ok(())
}

/// Replays the copy's log, and moves a snapshot of the state to `path`.
async fn save_copy(
    copy: &Path,
    path: &Path,
    log: LogOptions,
    state: StateOptions,
) -> Result<Salvaged, StorageError> {
    prepare_directory(copy, state.map_bytes)?;
    let directory = DataDir::open_existing(copy)?;
    convert_log(&directory, &NoHooks)?;
    let (fatal, _failure) = FatalSink::channel();
    let applied = || applied_on_disk(&directory, state.map_bytes);
    let log =
        LogStore::open_with_state(&directory, log, fatal.clone(), Arc::new(NoHooks), &applied)?;
    let purged = log.purged().map(|purged| purged.index);
    // An unfinished compaction must not continue: the same directory always gives the same file.
    let pins = HistoryPins::permanent();
    let state =
        StateStore::open_with_log(&directory, state, fatal, Arc::new(NoHooks), purged, pins)?;
    let saved = save_stores(copy, path, &log, &state).await;
    // The stores must stop their threads and close their files before the copy is removed.
    state.shutdown();
    log.shutdown();
    saved
}

async fn save_stores(
    copy: &Path,
    path: &Path,
    log: &LogStore,
    state: &StateStore,
) -> Result<Salvaged, StorageError> {
    let failed = |source| StorageError::io("apply the log of", copy, source);
    let replayed = replay(log, state).await.map_err(failed)?;
    let file = state.export(|_| false).await?;
    let failed = |source| StorageError::io("rename", file.path(), source);
    fs::rename(file.path(), path).map_err(failed)?;
    durable_file::sync_parent(path)?;
    let file = SnapshotFile::open(path)?;
    file.verify(|_| {})?;
    let lost_entries = log.lost().is_some();
    Ok(Salvaged { file, replayed, lost_entries, lacks_log: false, distrusted: None })
}

/// Applies every entry that the state lacks, and returns their number.
pub(super) async fn replay(log: &LogStore, state: &StateStore) -> io::Result<u64> {
    let mut reader = log.reader();
    let mut log = log.clone();
    let mut state = state.clone();
    let last = log.get_log_state().await?.last_log_id;
    let applied = state.applied_state().await?.0;
    let first = applied.map_or(0, |log_id| log_id.index + 1);
    let end = last.map_or(0, |log_id| log_id.index + 1);
    let mut next = first;
    while next < end {
        let entries = reader.limited_get_log_entries(next, end).await?;
        let Some(newest) = entries.last().map(|entry| entry.log_id.index) else {
            return Err(io::Error::other(format!("entry {next} is missing")));
        };
        let entries = stream::iter(entries.into_iter().map(|entry| Ok((entry, None))));
        state.apply(entries).await?;
        next = newest + 1;
    }
    Ok(end.saturating_sub(first))
}
