//! Helpers for the log tests: opening a log, creating entries and waiting for callbacks.

use std::io;
use std::path::Path;
use std::sync::Arc;

use chainfire::consensus::{EncodedCommands, RaftEntry, RaftLogId, TypeConfig};
use chainfire::storage::{
    DataDir, FatalSink, FatalWatch, Identity, LogOptions, LogStore, NoHooks, StorageError,
    StorageHooks,
};
use chainfire::types::ClusterId;
use openraft::EntryPayload;
use openraft::alias::OneshotReceiverOf;
use openraft::storage::{IOFlushed, RaftLogReader, RaftLogStorage};
use openraft::type_config::TypeConfigExt;

/// Receives the result of an append's flush callback.
pub(crate) type Flushed = OneshotReceiverOf<TypeConfig, io::Result<()>>;

/// Limits small enough for tests.
pub(crate) const SMALL: LogOptions = LogOptions {
    segment_bytes: 64 << 10,
    tail_bytes_max: 64 << 10,
    queue_bytes_max: 1 << 20,
    read_bytes_max: 16 << 10,
    batch_bytes_max: 1 << 20,
};

/// With and without the tail in memory.
pub(crate) const EVERY_KIND: [LogOptions; 2] = [SMALL, ALL_FROM_DISK];

/// Only unflushed entries stay in memory, so every read comes from disk.
pub(crate) const ALL_FROM_DISK: LogOptions = LogOptions { tail_bytes_max: 0, ..SMALL };

/// Opens the data directory `path`, creating it.
pub(crate) fn data_dir(path: &Path) -> Result<DataDir, StorageError> {
    let identity = || Identity {
        cluster_id: ClusterId(1),
        node_id: 1,
        incarnation: 1,
        name: "test".to_owned(),
    };
    Ok(DataDir::create_or_open(path, identity)?.0)
}

/// Opens the log in the data directory `path`, creating both.
pub(crate) fn open(
    path: &Path,
    options: LogOptions,
) -> Result<(LogStore, FatalWatch), StorageError> {
    open_with_hooks(path, options, Arc::new(NoHooks))
}

/// Like [`open`], with storage hooks.
pub(crate) fn open_with_hooks(
    path: &Path,
    options: LogOptions,
    hooks: Arc<dyn StorageHooks>,
) -> Result<(LogStore, FatalWatch), StorageError> {
    let directory = data_dir(path)?;
    let (sink, watch) = FatalSink::channel();
    let log = LogStore::open(&directory, options, sink, hooks)?;
    log.use_newest_format()?;
    Ok((log, watch))
}

/// Like [`open`], but keeps the log's format. A new log has the one that release 0.4 reads.
pub(crate) fn open_as_is(path: &Path, options: LogOptions) -> (LogStore, FatalWatch) {
    let (sink, watch) = FatalSink::channel();
    (LogStore::open(&data_dir(path).unwrap(), options, sink, Arc::new(NoHooks)).unwrap(), watch)
}

/// Copies an open log that is at rest into a new data directory, as a crash would leave it.
pub(crate) fn crash_image(path: &Path) -> tempfile::TempDir {
    let copy = tempfile::tempdir().unwrap();
    let log = data_dir(copy.path()).unwrap().log_path();
    for file in std::fs::read_dir(path.join("log")).unwrap().map(Result::unwrap) {
        std::fs::copy(file.path(), log.join(file.file_name())).unwrap();
    }
    copy
}

/// Returns an openraft log ID.
pub(crate) fn log_id(term: u64, index: u64) -> RaftLogId {
    RaftLogId::new_term_index(term, index)
}

/// Returns an entry whose payload encodes its term and index. The payload has `payload_bytes`
/// bytes, but at least 16.
pub(crate) fn entry(term: u64, index: u64, payload_bytes: usize) -> RaftEntry {
    let mut payload = [term.to_be_bytes(), index.to_be_bytes()].concat();
    payload.resize(payload_bytes.max(16), index as u8);
    RaftEntry {
        log_id: log_id(term, index),
        payload: EntryPayload::Normal(EncodedCommands(payload.into())),
    }
}

/// [`entry`] for each index.
pub(crate) fn entries(term: u64, indexes: impl IntoIterator<Item = u64>) -> Vec<RaftEntry> {
    indexes.into_iter().map(|index| entry(term, index, 16)).collect()
}

/// Starts an append, and returns the receiver for its flush callback.
pub(crate) async fn start_append(log: &LogStore, entries: Vec<RaftEntry>) -> io::Result<Flushed> {
    let (sender, receiver) = TypeConfig::oneshot();
    log.clone().append(entries, IOFlushed::<TypeConfig>::signal(sender)).await?;
    Ok(receiver)
}

/// Appends and waits until it is acknowledged.
pub(crate) async fn append(log: &LogStore, entries: Vec<RaftEntry>) -> io::Result<()> {
    start_append(log, entries).await?.await.expect("the callback runs")
}

/// The entries of `range`.
pub(crate) async fn read(
    log: &LogStore,
    range: std::ops::Range<u64>,
) -> io::Result<Vec<RaftEntry>> {
    log.reader().try_get_log_entries(range).await
}

/// The indexes of entries.
pub(crate) fn indexes(entries: &[RaftEntry]) -> Vec<u64> {
    entries.iter().map(|entry| entry.log_id.index).collect()
}
