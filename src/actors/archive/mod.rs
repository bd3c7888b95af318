//! The actor that archives the committed log and snapshots.
//!
//! The leader uploads. Every member tracks the end of the archive by listing it, and retains its
//! log from there, so a new leader continues without a gap. The archive is the only record of
//! progress.
//!
//! # On failure
//! The node keeps serving, and retries. The log is retained up to its size limit. Beyond that limit
//! the archive gets a gap, and continues with a new snapshot.

mod log;
mod recent;
mod record;
mod snapshots;

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use ractor::ActorProcessingErr;
use tokio::time::sleep;

use self::recent::RecentPoints;
pub(super) use self::record::{Progress, Timeline};
use super::NodeHandles;
use super::child::ChildActor;
use super::myself::Myself;
use super::raft::RaftSnapshots;
use crate::auth::ClusterKey;
use crate::clock::wall;
use crate::config::{ArchiveConfig, ArchiveUrl};
use crate::runtime::blocking;
use crate::storage::archive::times::{has_commands, time_of};
use crate::storage::archive::{Archive, Bucket, TimelineMark};
use crate::telemetry::NodeMetrics;
use crate::types::archive::{ArchiveStatus, Point};

/// The precision of a restore to a time.
const MARK_INTERVAL: Duration = Duration::from_millis(100);

/// How long the last upload may delay a shutdown. The supervisor waits 5 s for an actor.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(4);

/// The pause after a failure.
const RETRY_PAUSE: Duration = Duration::from_secs(2);

type Failure = Box<dyn std::error::Error + Send + Sync>;

pub enum ArchiveMessage {
    /// Archive the store under its current ID.
    Open,
    /// Update the metrics.
    Publish,
    /// Panics, to test supervision.
    #[cfg(test)]
    Panic,
}

pub struct Archiver {
    pub(super) handles: NodeHandles,
    pub(super) raft: RaftSnapshots,
    pub(super) config: ArchiveConfig,
    pub(super) cluster_key: Option<ClusterKey>,
    pub(super) metrics: NodeMetrics,
}

/// The status that the actor publishes. Lock `progress` before `timeline`.
#[derive(Default)]
pub(super) struct ArchiveRecord {
    progress: Mutex<Progress>,
    pub(super) timeline: Mutex<Timeline>,
    pub(super) recent: Mutex<RecentPoints>,
}

/// The state of the archive actor.
pub struct ArchiveActor {
    archiver: Arc<Archiver>,
    myself: Myself<ArchiveMessage>,
}

impl ChildActor for ArchiveActor {
    type Message = ArchiveMessage;
    type Args = Archiver;

    fn start(
        archiver: Archiver,
        myself: Myself<ArchiveMessage>,
    ) -> Result<Self, ActorProcessingErr> {
        let archiver = Arc::new(archiver);
        myself.tasks().run_loop("timeline", Arc::clone(&archiver).keep_timeline());
        archiver.publish();
        if let Some(url) = &archiver.config.archive {
            archiver.record().progress.lock().url = url.to_string();
            myself.every("metrics", Duration::from_secs(1), || ArchiveMessage::Publish);
            myself.send(ArchiveMessage::Open);
        }
        Ok(Self { archiver, myself })
    }

    fn handle(&mut self, message: ArchiveMessage) {
        match message {
            ArchiveMessage::Open => self.myself.run("upload", Arc::clone(&self.archiver).run()),
            ArchiveMessage::Publish => self.archiver.publish(),
            #[cfg(test)]
            ArchiveMessage::Panic => panic!("asked to fail"),
        }
    }

    /// The whole cluster may be stopping, so every member uploads what the archive lacks.
    async fn stop(&mut self) {
        let archiver = &self.archiver;
        let Some(archive) = archiver.record().progress.lock().archive.take() else { return };
        let flushed = tokio::time::timeout(FLUSH_TIMEOUT, Box::pin(archiver.flush(&archive))).await;
        if let Err(error) = flushed.unwrap_or_else(|elapsed| Err(elapsed.into())) {
            tracing::warn!(%error, "the last writes may not be archived yet");
        }
    }
}

impl ArchiveRecord {
    pub(super) fn status(&self) -> Option<ArchiveStatus> {
        self.progress.lock().status(&self.timeline.lock(), now_ms())
    }
}

impl Archiver {
    /// Records when entries are applied. It runs even without an archive, because `rollback
    /// --to-time` needs the recent points.
    async fn keep_timeline(self: Arc<Self>) {
        let mut applied = self.handles.raft.applied();
        applied.mark_changed();
        while applied.changed().await.is_ok() {
            self.mark();
            self.record_recent_point().await;
            sleep(MARK_INTERVAL).await;
        }
    }

    /// Adds the last mark to the recent points, if a command or a snapshot led to it.
    async fn record_recent_point(&self) {
        let Some(point) = self.record().timeline.lock().last() else { return };
        let recent = &self.record().recent;
        let previous = recent.lock().last_index();
        let Some(previous) = previous else { return recent.lock().push(point, None) };
        for index in previous + 1..=point.index {
            let proposed_ms = match self.raft.read_log(index..index + 1).await.first() {
                Some(entry) if !has_commands(&entry) => continue,
                // Commands have no time until the upgrade to format 5 is finished.
                Some(entry) => Some(time_of(entry).unwrap_or(point.time_ms)),
                None => None,
            };
            return recent.lock().push(point, proposed_ms);
        }
    }

    fn mark(&self) {
        let now = *self.handles.raft.applied().borrow();
        if let Some(index) = now.log_id.map(|it| it.index)
            && let Some(hash) = self.raft.state().hash_at(index)
        {
            let point = Point { index, revision: now.revision, time_ms: now_ms() };
            self.record().timeline.lock().push(TimelineMark { point, hash });
        }
    }

    /// Archives until the store's ID changes.
    async fn run(self: Arc<Self>) -> ArchiveMessage {
        let url = self.config.archive.clone().expect("nothing is opened without one");
        match self.open(url).await {
            Ok(archive) => {
                let mut registry = self.handles.raft.node_registry();
                tokio::select! {
                    () = Box::pin(self.archive_log(&archive)) => {}
                    () = Box::pin(self.archive_snapshots(&archive)) => {}
                    _ = registry.wait_for(|it| it.store_id != Some(archive.store)) => {}
                }
            }
            Err(error) => self.record_outcome(|it| &mut it.log_error, Err(error)).await,
        }
        ArchiveMessage::Open
    }

    async fn open(&self, url: ArchiveUrl) -> Result<Archive, Failure> {
        let bucket = blocking(move || Bucket::open(&url)).await?;
        let mut registry = self.handles.raft.node_registry();
        let known = async { registry.wait_for(|it| it.store_id.is_some()).await.ok()?.store_id };
        let store = tokio::time::timeout(Duration::from_secs(30), known).await.ok().flatten();
        let store = store
            .ok_or("the store has no ID yet; after an upgrade, run 'chainfire upgrade finish'")?;
        let archive =
            bucket.archive(store, self.cluster_key.clone().filter(|_| self.config.archive_seal));
        *self.record().progress.lock() =
            Progress { archive: Some(archive.clone()), url: archive.url(), ..Progress::default() };
        match self.config.archive_seal {
            true => tracing::info!(
                url = archive.url(),
                "archiving; a restore needs the cluster key file, so keep a copy elsewhere"
            ),
            false => tracing::warn!(url = archive.url(), "archiving without encryption"),
        }
        Ok(archive)
    }

    fn record(&self) -> &ArchiveRecord {
        &self.handles.health.archive
    }

    fn uploads(&self) -> bool {
        self.handles.raft.is_leader() && self.raft.trust().check_serves().is_ok()
    }

    /// Records the outcome of an attempt, and pauses after a failure.
    async fn record_outcome(
        &self,
        slot: fn(&mut Progress) -> &mut Option<String>,
        outcome: Result<(), Failure>,
    ) {
        let error = outcome.err().map(|error| error.to_string());
        let before = std::mem::replace(slot(&mut self.record().progress.lock()), error.clone());
        match (before, &error) {
            (None, Some(error)) => tracing::error!(error, "archiving has failed; retrying"),
            (Some(_), None) => tracing::info!("archiving has resumed"),
            _ => {}
        }
        if error.is_some() {
            sleep(RETRY_PAUSE).await;
        }
    }

    fn publish(&self) {
        self.metrics.archive(self.record().status().as_ref());
    }
}

fn now_ms() -> u64 {
    u64::try_from(wall().as_millis()).unwrap_or(u64::MAX)
}
