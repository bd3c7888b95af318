//! The actor that takes scheduled backups.
//!
//! ```text
//!   wait until the newest is old enough -> write a snapshot -> copy and verify it -> remove the oldest
//!                    ^                                                                      |
//!                    +------------- run the command, until it has taken the file <----------+
//! ```
//!
//! The directory says how old the newest backup is. So a restart, of the node or of the actor,
//! neither skips a backup nor takes one more.

mod files;

use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use ractor::{Actor, ActorProcessingErr, ActorRef};
use tokio::process::Command;
use tokio::time::{Instant, sleep, timeout};

use self::files::Files;
use super::handles::NodeHandles;
use super::myself::Myself;
use crate::auth::ClusterKey;
use crate::clock::wall;
use crate::config::BackupConfig;
use crate::runtime::{Tasks, blocking};
use crate::telemetry::NodeMetrics;

/// The pause after a failure, and the longest time between two looks at the clock, which may jump.
const PAUSE_MAX: Duration = Duration::from_secs(60);
/// How long the first read may take until the node is asked again.
const READY_TRY_MAX: Duration = Duration::from_secs(2);

/// What the backup actor is told, by its own tasks.
pub enum BackupMessage {
    /// A backup is due.
    Due,
    /// Taking one has ended.
    Taken(Result<PathBuf, String>),
    /// Fail, to prove supervision.
    #[cfg(test)]
    Panic,
}

/// What the actor starts with.
pub struct BackupArgs {
    /// The node to back up.
    pub handles: NodeHandles,
    /// When and where.
    pub config: BackupConfig,
    /// Seals the files, if the configuration says so.
    pub cluster_key: Option<ClusterKey>,
    /// Where backups are counted.
    pub metrics: NodeMetrics,
    /// Its tasks.
    pub tasks: Tasks,
}

/// What the actor owns.
pub struct Backups {
    files: Arc<Files>,
    config: BackupConfig,
    handles: NodeHandles,
    metrics: NodeMetrics,
    myself: Myself<BackupMessage>,
}

/// See the module.
pub struct BackupActor;

impl Actor for BackupActor {
    type Msg = BackupMessage;
    /// None when no backups are configured.
    type State = Option<Arc<Backups>>;
    type Arguments = BackupArgs;

    async fn pre_start(
        &self,
        myself: ActorRef<BackupMessage>,
        BackupArgs { handles, config, cluster_key, metrics, tasks }: BackupArgs,
    ) -> Result<Self::State, ActorProcessingErr> {
        let Some(directory) = config.directory.clone().filter(|_| config.every_seconds > 0) else {
            return Ok(None);
        };
        // Without authentication there are no keys; the configuration is checked for it.
        let seal = cluster_key.filter(|_| config.seal);
        let keep = usize::try_from(config.keep).unwrap_or(usize::MAX);
        let files = Arc::new(Files::new(directory, &handles.raft.node().name, keep, seal));
        let myself = Myself::new(myself, tasks);
        let backups = Arc::new(Backups { files, config, handles, metrics, myself });
        backups.myself.run("schedule", backups.clone().await_due(Duration::ZERO, None));
        Ok(Some(backups))
    }

    async fn handle(
        &self,
        _myself: ActorRef<BackupMessage>,
        message: BackupMessage,
        state: &mut Self::State,
    ) -> Result<(), ActorProcessingErr> {
        #[cfg(test)]
        assert!(!matches!(message, BackupMessage::Panic), "asked to fail");
        let Some(backups) = state else { return Ok(()) };
        let (myself, next) = (&backups.myself, Arc::clone(backups));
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
        Ok(())
    }
}

impl Backups {
    /// Waits for at least `pause`, and until the next backup is due and the node is ready. Meanwhile
    /// runs the command on `waiting` until it succeeds; the next backup replaces that one.
    async fn await_due(
        self: Arc<Self>,
        pause: Duration,
        mut waiting: Option<PathBuf>,
    ) -> BackupMessage {
        let every = Duration::from_secs(self.config.every_seconds);
        sleep(pause).await;
        loop {
            if let Some(path) = waiting.take()
                && let Err(error) = self.hand_on(&path).await
            {
                self.failed("a backup was not handed on", &error);
                waiting = Some(path);
            }
            let last = self.on_disk(Files::newest).await.unwrap_or_default();
            self.metrics.backups(self.config.every_seconds, last.as_secs());
            let left = (last + every).saturating_sub(wall());
            if !left.is_zero() {
                sleep(left.min(PAUSE_MAX)).await;
            } else if self.handles.check_ready(Instant::now() + READY_TRY_MAX).await.is_err() {
                sleep(Duration::from_secs(1)).await;
            } else {
                return BackupMessage::Due;
            }
        }
    }

    fn failed(&self, what: &str, error: &str) {
        self.metrics.backup_failed();
        tracing::error!(%error, "{what}; it is tried again within a minute");
    }

    async fn take(&self) -> Result<PathBuf, String> {
        let snapshot = self.handles.snapshot.export().await.map_err(|error| error.to_string())?;
        self.on_disk(move |files| files.add(&snapshot)).await
    }

    /// Does something with the files on a thread that may wait for the disk: a directory on the network
    /// can stand still for long.
    async fn on_disk<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Files) -> Result<T, String> + Send + 'static,
    ) -> Result<T, String> {
        let files = Arc::clone(&self.files);
        blocking(move || work(&files)).await
    }

    /// Runs the command that copies a backup elsewhere. It may take as long as there is until the
    /// next one.
    async fn hand_on(&self, path: &Path) -> Result<(), String> {
        let Some(command) = &self.config.command else { return Ok(()) };
        let mut process = Command::new(command);
        process.arg(path).stdin(Stdio::null()).stdout(Stdio::null()).kill_on_drop(true);
        let name = command.display();
        let time = Duration::from_secs(self.config.every_seconds);
        match timeout(time, process.status()).await {
            Ok(Ok(status)) if status.success() => Ok(()),
            Ok(Ok(status)) => Err(format!("{name} ended with {status}")),
            Ok(Err(error)) => Err(format!("{name} cannot be run: {error}")),
            Err(_) => Err(format!("{name} was still running after {} s", time.as_secs())),
        }
    }
}
