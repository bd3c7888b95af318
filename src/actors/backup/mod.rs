//! The actor that takes scheduled backups.
//!
//! ```text
//!   wait until the newest is old enough -> export the state -> verify the new file -> remove the oldest
//!                    ^                                                                      |
//!                    +------------- run the command, until it has taken the file <----------+
//! ```
//!
//! The age of the newest backup is read from the directory, so a restart of the node or the actor
//! neither skips a backup nor adds one. Files that the store does not descend from are not counted
//! and never expire (see `lineage`).
//!
//! # On failure
//! An unusable directory or command never stops the node, which the cluster may need for its
//! quorum. Both are checked at startup and then every minute. The log, the metrics and `doctor`
//! report any problem. A backup that would take space that the store needs is not written.

mod catalog;
mod error;
mod files;
mod key_copy;
mod lineage;
mod record;
mod target;

use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use ractor::ActorProcessingErr;
use tokio::process::Command;
use tokio::time::{Instant, sleep, timeout};

use self::error::BackupError;
pub(crate) use self::files::newest_backup;
use self::files::{Files, Listing};
pub(crate) use self::key_copy::KeyInDataDir;
#[cfg(all(feature = "cli", feature = "etcd"))]
pub(crate) use self::key_copy::key_beside_peer_key;
use self::lineage::Store;
pub(super) use self::record::BackupRecord;
use self::target::check_command;
use super::child::ChildActor;
use super::handles::NodeHandles;
use super::myself::Myself;
use crate::auth::ClusterKey;
use crate::clock::wall;
use crate::config::BackupConfig;
use crate::runtime::blocking;
use crate::sync::Mutex;
use crate::telemetry::NodeMetrics;
use crate::types::StoreRegistry;
use crate::types::member_health::ForeignBackups;

/// The pause after a failure. It is also the longest interval between two readings of the wall
/// clock, which may jump.
const PAUSE_MAX: Duration = Duration::from_secs(60);
/// The timeout of one readiness check.
const READY_CHECK_TIMEOUT: Duration = Duration::from_secs(2);

/// The messages of the backup actor. They all come from its own tasks.
pub enum BackupMessage {
    /// A backup is due.
    Due,
    /// An attempt to take a backup has finished.
    Taken(Result<PathBuf, BackupError>),
    /// Panics, to test supervision.
    #[cfg(test)]
    Panic,
}

/// The arguments of the backup actor.
pub struct BackupArgs {
    /// The node to back up.
    pub handles: NodeHandles,
    /// The schedule and the destination.
    pub config: BackupConfig,
    /// The directory that holds the catalog.
    pub data_dir: PathBuf,
    /// Decrypts encrypted files, and encrypts new ones if that is configured.
    pub cluster_key: Option<ClusterKey>,
    /// Counts backups.
    pub metrics: NodeMetrics,
}

/// The state that the backup actor shares with its tasks.
pub struct Backups {
    files: Arc<Files>,
    config: BackupConfig,
    handles: NodeHandles,
    metrics: NodeMetrics,
    record: Mutex<BackupRecord>,
    myself: Myself<BackupMessage>,
}

/// The state of the backup actor. It is `None` if no backups are configured.
pub struct BackupActor(Option<Arc<Backups>>);

impl ChildActor for BackupActor {
    type Message = BackupMessage;
    type Args = BackupArgs;

    fn start(
        BackupArgs { handles, config, data_dir, cluster_key, metrics }: BackupArgs,
        myself: Myself<BackupMessage>,
    ) -> Result<Self, ActorProcessingErr> {
        let Some(directory) = config.directory.clone().filter(|_| config.every_seconds > 0) else {
            return Ok(Self(None));
        };
        let name = &handles.raft.node().name;
        let files = Arc::new(Files::new(&config, directory, name, cluster_key, data_dir));
        let record = Mutex::default();
        let backups = Arc::new(Backups { files, config, handles, metrics, record, myself });
        let every_seconds = backups.config.every_seconds;
        backups.update(|record| {
            record.every_seconds = every_seconds;
            record.started = wall();
        });
        backups.myself.run("schedule", backups.clone().await_due(Duration::ZERO, None));
        Ok(Self(Some(backups)))
    }

    fn handle(&mut self, message: BackupMessage) {
        #[cfg(test)]
        assert!(!matches!(message, BackupMessage::Panic), "asked to fail");
        let Some(backups) = &self.0 else { return };
        let myself = &backups.myself;
        let next = Arc::clone(backups);
        match message {
            BackupMessage::Due => {
                myself.run("backup", async move { BackupMessage::Taken(next.take().await) })
            }
            BackupMessage::Taken(Ok(path)) => {
                tracing::info!(path = %path.display(), "a backup was taken");
                myself.run("schedule", next.await_due(Duration::ZERO, Some(path)));
            }
            BackupMessage::Taken(Err(error)) => {
                backups.failed("no backup was taken", &error);
                myself.run("schedule", next.await_due(PAUSE_MAX, None));
            }
            #[cfg(test)]
            BackupMessage::Panic => {}
        }
    }
}

impl Backups {
    /// Waits for at least `pause`, and until the next backup is due and the node is ready.
    /// Meanwhile, it retries the command on `waiting` until that succeeds or the next backup
    /// supersedes it.
    async fn await_due(
        self: Arc<Self>,
        pause: Duration,
        mut waiting: Option<PathBuf>,
    ) -> BackupMessage {
        let every = Duration::from_secs(self.config.every_seconds);
        // After a start, the command may still have to accept the newest backup.
        let mut resumes = pause.is_zero() && waiting.is_none() && self.config.command.is_some();
        // Even if the new file disappears, the next backup does not follow immediately.
        let gap_min = if waiting.is_some() { every.min(PAUSE_MAX) } else { Duration::ZERO };
        let earliest = Instant::now() + gap_min;
        sleep(pause).await;
        loop {
            let store = self.store().await;
            let is_ready = store.is_some();
            let Some(Listing { backups, is_partial }) = self.inspect(store).await else {
                self.metrics.backup_failed();
                sleep(every.min(PAUSE_MAX)).await;
                continue;
            };
            if !is_partial && std::mem::take(&mut resumes) {
                waiting = self.on_disk(Files::pending).await;
            }
            if let Some(path) = waiting.take() {
                match self.run_command(&path).await {
                    Ok(()) => self.update(|record| record.attempt_error = None),
                    Err(error) => {
                        self.failed("backup.command failed", &error);
                        waiting = Some(path);
                    }
                }
            }
            let now = wall();
            let last = lineage::last(&backups, now).and_then(|last| last.started_at(now));
            let due = last.filter(|_| !is_partial).map_or(now, |last| last.saturating_add(every));
            let left = due.saturating_sub(now).max(earliest - Instant::now());
            if !left.is_zero() {
                sleep(left.min(PAUSE_MAX)).await;
            } else if !is_ready {
                sleep(Duration::from_secs(1)).await;
            } else {
                return BackupMessage::Due;
            }
        }
    }

    /// Returns the store once the node is ready and its incarnation is registered, so that a backup
    /// would contain it.
    async fn store(&self) -> Option<Store> {
        let NodeHandles { raft, members, .. } = &self.handles;
        self.handles.check_ready(Instant::now() + READY_CHECK_TIMEOUT).await.ok()?;
        let node = raft.node();
        let registry = StoreRegistry::clone(&members.node_registry());
        let cluster_id = node.cluster_id;
        let applied_index = raft.progress().applied_index;
        let is_registered = registry.incarnations.contains_key(&node.node_id);
        is_registered.then_some(Store { cluster_id, applied_index, registry })
    }

    /// Checks the directory and the command. Returns the backups, unless the directory cannot be used.
    async fn inspect(&self, store: Option<Store>) -> Option<Listing> {
        let command = self.config.command.clone();
        let check = move |files: &Files| {
            (files.check_and_list(store.as_ref()), command.as_deref().map_or(Ok(()), check_command))
        };
        let (listing, command) = self.on_disk(check).await;
        let error = listing.as_ref().err().or(command.as_ref().err()).map(ToString::to_string);
        let backups = listing.as_ref().map_or(&[][..], |it| &it.backups);
        let now = wall();
        let last = lineage::last(backups, now).and_then(|last| last.started_at(now));
        let names = backups.iter().filter(|it| it.is_protected()).map(|it| it.name.clone());
        let directory = self.config.directory.as_deref().unwrap_or(Path::new(""));
        let foreign = ForeignBackups::new(directory, names);
        self.update(|record| {
            if let Some(error) = error.as_ref().filter(|_| error != record.target_error) {
                tracing::error!(%error, "scheduled backups fail until this is corrected");
            }
            if let Some(files) = foreign.as_ref()
                && foreign != record.foreign
            {
                tracing::warn!("{files}; {}", ForeignBackups::ADVICE);
            }
            record.last = last;
            record.target_error = error;
            record.foreign = foreign;
        });
        listing.ok()
    }

    /// Updates and publishes the record.
    fn update(&self, change: impl FnOnce(&mut BackupRecord)) {
        let mut record = self.record.lock();
        change(&mut record);
        let last_seconds = record.last.unwrap_or_default().as_secs();
        self.metrics.backups(record.every_seconds, last_seconds, record.error().is_some());
        self.handles.health.set_backup(record.clone());
    }

    fn failed(&self, what: &str, error: &BackupError) {
        self.metrics.backup_failed();
        tracing::error!(%error, "{what}; retrying within a minute");
        self.update(|record| record.attempt_error = Some(error.to_string()));
    }

    async fn take(&self) -> Result<PathBuf, BackupError> {
        let snapshots = &self.handles.snapshot;
        let has_command = self.config.command.is_some();
        if let Some(backups_bytes) = self.on_disk(Files::bytes_on_data_disk).await
            && self.handles.raft.backup_missing_bytes(backups_bytes) > 0
        {
            return Err(BackupError::NeedsStoreSpace { backups_bytes });
        }
        let export = snapshots.open_export().await?;
        self.on_disk(move |files| files.set_pending(has_command)).await?;
        let add = move |files: &Files| {
            (files.add(export.header(), &mut export.file_bytes()), export.has_failed())
        };
        if let (added, false) = self.on_disk(add).await {
            return added;
        }
        // Fall back to an export file. Compaction cannot invalidate it, and writing it reports a
        // corrupt state.
        let file = snapshots.export().await?;
        self.on_disk(move |files| files.add(file.header(), &mut file.bytes())).await
    }

    /// Runs file operations on a blocking thread, because a network file system can stall for a
    /// long time.
    async fn on_disk<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Files) -> T + Send + 'static,
    ) -> T {
        let files = Arc::clone(&self.files);
        blocking(move || work(&files)).await
    }

    /// Runs the command that copies a backup elsewhere. Its timeout is the backup interval.
    async fn run_command(&self, path: &Path) -> Result<(), BackupError> {
        let Some(command) = &self.config.command else { return Ok(()) };
        let mut process = Command::new(command);
        process.arg(path).stdin(Stdio::null()).stdout(Stdio::null()).kill_on_drop(true);
        let command = command.clone();
        let seconds = self.config.every_seconds;
        match timeout(Duration::from_secs(seconds), process.status()).await {
            Ok(Ok(status)) if status.success() => {
                self.on_disk(|files| files.set_pending(false)).await
            }
            Ok(Ok(status)) => Err(BackupError::CommandFailed { command, status }),
            Ok(Err(source)) => Err(BackupError::CommandNotStarted { command, source }),
            Err(_) => Err(BackupError::CommandTimedOut { command, seconds }),
        }
    }
}
