//! The source's side of seeding: sends a snapshot to a node that is not a member.
//!
//! Each seeding is one task, identified by its join and its target. A repeated request only returns
//! its progress, so a new leader takes over simply by polling. The final report is returned once.
//!
//! # Invariants
//! - The leader's latest request determines the vote and the purged index.
//! - Every seeding terminates. It fails if the target makes no progress, or if the leader stops
//!   polling.
//!
//! # On failure
//! The target keeps what it has received for the next attempt. A lost connection, a restart of the
//! target and a full mailbox are retried. A permanent error is reported immediately.

use std::collections::HashMap;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::task::AbortOnDropHandle;

use super::sources::is_newer_than;
use crate::actors::raft::RaftSnapshots;
use crate::actors::snapshot_sender::{INSTALL_TIMEOUT, OpenSnapshot, PIECE_TIMEOUT, SendError};
use crate::actors::trust::Duty;

use crate::rpc::peer::{
    PeerCallError, PeerConnection, PeerRefusal, SeedFailure, SeedPhase, SeedReport, SeedRequest,
    SnapshotName, SnapshotStatus,
};
use crate::runtime::Tasks;
use crate::storage::StorageError;
use crate::types::{LogId, NodeId, Vote};

/// The maximum number of concurrent seedings. They share the rate limit.
const SEEDINGS_MAX: usize = 16;
/// A seeding is abandoned if it is not polled for this long.
pub(super) const UNPOLLED_TIMEOUT: Duration = Duration::from_secs(15);
/// The pause after a failed attempt.
const RETRY_PAUSE: Duration = Duration::from_millis(250);
/// The timeout of a status request to the target.
const STATUS_TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum number of snapshots for one seeding. Another is needed whenever the log is purged
/// past the current one.
const EXPORTS_MAX: u32 = 4;

/// The seedings of which this node is the source.
pub(super) struct Seedings {
    raft: RaftSnapshots,
    stall_max: Duration,
    tasks: Tasks,
    running: HashMap<(u64, NodeId), Seeding>,
}

struct Seeding {
    request: watch::Sender<(SeedRequest, Instant)>,
    report: watch::Receiver<SeedReport>,
    _task: AbortOnDropHandle<Option<()>>,
}

impl Seedings {
    pub(super) fn new(raft: RaftSnapshots, stall_max: Duration, tasks: Tasks) -> Self {
        Self { raft, stall_max, tasks, running: HashMap::new() }
    }

    /// Starts a seeding, or reports its progress. Fails while this node is untrusted.
    pub(super) fn seed(&mut self, request: SeedRequest) -> Result<SeedReport, PeerRefusal> {
        let trust = self.raft.trust();
        if !trust.may(Duty::Exports) {
            return Err(PeerRefusal::Untrusted { reason: trust.describe() });
        }
        let running = &mut self.running;
        running.retain(|_, seeding| !seeding.is_abandoned());
        let name = (request.join_id, request.node_id);
        if let Some(seeding) = running.get(&name) {
            let report = seeding.report.borrow().clone();
            seeding.request.send_replace((request, Instant::now()));
            if is_finished(&report) {
                running.remove(&name);
            }
            return Ok(report);
        }
        if running.len() >= SEEDINGS_MAX {
            return Err(PeerRefusal::Busy);
        }
        let initial = SeedReport { phase: SeedPhase::Exporting, snapshot: None, sent_bytes: 0 };
        let (report, reports) = watch::channel(initial.clone());
        let (request, requests) = watch::channel((request, Instant::now()));
        let work = SeedingTask {
            raft: self.raft.clone(),
            stall_max: self.stall_max,

            requests,
            report,
            sending: None,
            exports: 0,
        };
        let _task = AbortOnDropHandle::new(self.tasks.run_job("transfer", work.run()));
        running.insert(name, Seeding { request, report: reports, _task });
        Ok(initial)
    }
}

impl Seeding {
    /// Returns whether the leader has stopped polling for the report.
    fn is_abandoned(&self) -> bool {
        self.request.borrow().1.elapsed() > UNPOLLED_TIMEOUT * 4
    }
}

pub(super) fn is_finished(report: &SeedReport) -> bool {
    matches!(report.phase, SeedPhase::Done(_) | SeedPhase::Failed(_))
}

/// The task of one seeding.
struct SeedingTask {
    raft: RaftSnapshots,
    stall_max: Duration,

    requests: watch::Receiver<(SeedRequest, Instant)>,
    report: watch::Sender<SeedReport>,
    sending: Option<SnapshotName>,
    exports: u32,
}

/// The reason why an attempt failed.
enum AttemptError {
    /// A retry may succeed.
    Transient(String),
    /// A retry would fail too.
    Final(SeedFailure),
}

impl SeedingTask {
    async fn run(mut self) {
        let requests = self.requests.clone();
        let outcome = tokio::select! {
            outcome = self.seed() => outcome,
            () = until_unpolled(requests) => {
                Err(SeedFailure::Source { reason: "the leader stopped polling it".to_owned() })
            }
        };
        let phase = match outcome {
            Ok(log_id) => SeedPhase::Done(log_id),
            Err(failure) => {
                tracing::warn!(%failure, "cannot send a snapshot to a node");
                SeedPhase::Failed(failure)
            }
        };
        self.report.send_modify(|report| report.phase = phase);
    }

    fn request(&self) -> SeedRequest {
        self.requests.borrow().0.clone()
    }

    /// Retries until the target has a state that the leader's log continues.
    async fn seed(&mut self) -> Result<LogId, SeedFailure> {
        let mut seen = (0, 0);
        let mut progressed_at = Instant::now();
        loop {
            let reason = match self.attempt().await {
                Ok(held) => return Ok(held),
                Err(AttemptError::Final(failure)) => return Err(failure),
                Err(AttemptError::Transient(reason)) => reason,
            };
            tracing::debug!(reason, "cannot send a snapshot yet; retrying");
            // Time spent exporting a snapshot does not count as a stall of the target.
            let seen_now = (self.exports, self.report.borrow().sent_bytes);
            if seen_now != seen {
                seen = seen_now;
                progressed_at = Instant::now();
            }
            if progressed_at.elapsed() > self.stall_max {
                let seconds = self.stall_max.as_secs();
                return Err(SeedFailure::Stalled { seconds, reason });
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    async fn attempt(&mut self) -> Result<LogId, AttemptError> {
        let request = self.request();
        let target = self.raft.connection(request.node_id, &request.peer_addr);
        let status = target.snapshot_status(STATUS_TIMEOUT).await.map_err(attempt_error)?;
        if let Some(held) = self.usable(&status, request.purged_index).await {
            return Ok(held);
        }
        let source = self.open(&target, request.purged_index).await?;
        // Check after opening it, so that the comparison covers everything in it. If the other
        // members disagree, another source may have the state that they agree on.
        let agrees = self.raft.check_agrees().await;
        agrees.map_err(|error| {
            AttemptError::Final(SeedFailure::Source { reason: error.to_string() })
        })?;
        // Read the vote again, because another leader may have polled during the export.
        let vote = self.request().vote;
        if is_newer_than(&source.name(), &vote) {
            let reason = "the request came from a former leader; the new leader will repeat it";
            return Err(AttemptError::Transient(reason.to_owned()));
        }
        self.report.send_modify(|report| {
            report.phase = SeedPhase::Transferring;
            report.snapshot = Some(source.name());
        });
        let sent = Box::pin(self.transfer(&target, &source, vote)).await;
        self.raft.outbox().settle(request.node_id, &sent);
        if let Err(error) = sent.map_err(send_error) {
            // The file may be corrupt, in which case another one is written.
            if let (AttemptError::Final(_), Some(file)) = (&error, source.file())
                && !self.raft.state().check_snapshot(file).await
            {
                return Err(AttemptError::Transient("the snapshot was damaged".to_owned()));
            }
            return Err(error);
        }
        // Query the target again, because the leader may have purged more entries in the meantime.
        let status = target.snapshot_status(STATUS_TIMEOUT).await.map_err(attempt_error)?;
        let purged = self.request().purged_index;
        self.usable(&status, purged).await.ok_or_else(|| {
            AttemptError::Transient(
                "the leader's log lost entries while they were needed".to_owned(),
            )
        })
    }

    async fn transfer(
        &self,
        target: &PeerConnection,
        source: &OpenSnapshot,
        vote: Vote,
    ) -> Result<(), SendError> {
        let sent = |bytes| self.report.send_modify(|report| report.sent_bytes = bytes);
        self.raft.outbox().send(target, source, vote, &sent).await?;
        self.report.send_modify(|report| report.phase = SeedPhase::Installing);
        loop {
            let installed = target.snapshot_install(source.name().digest, INSTALL_TIMEOUT).await;
            match installed {
                Ok(_vote) => return Ok(()),
                // The request was repeated after a lost connection, and the target is still
                // installing.
                Err(PeerCallError::Refused(PeerRefusal::Busy)) => sleep(RETRY_PAUSE).await,
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Returns the snapshot to send. An open one is reused if the leader's log continues it.
    async fn open(
        &mut self,
        target: &PeerConnection,
        purged: Option<u64>,
    ) -> Result<OpenSnapshot, AttemptError> {
        let applied = self.raft.applied_log_id().map_or(0, |log_id| log_id.index);
        if let Some(purged) = purged.filter(|purged| applied < *purged) {
            return Err(AttemptError::Final(SeedFailure::SourceBehind { applied, purged }));
        }

        let source = Box::pin(self.raft.outbox().open(target, purged.unwrap_or(0)))
            .await
            .map_err(send_error)?;
        self.exports += u32::from(self.sending.replace(source.name()) != self.sending);
        if self.exports > EXPORTS_MAX {
            let reason = "the log was purged past every snapshot that was sent; raise \
                          raft.log_bytes_max, or enlarge the disk if that is more than 1/24 of it";
            return Err(AttemptError::Final(SeedFailure::Source { reason: reason.to_owned() }));
        }
        Ok(source)
    }

    /// Returns the last entry of the target's state, if the leader's log continues it. Unless this
    /// node sent that state, the entry must also be in this node's log, because an index alone does
    /// not identify a history.
    async fn usable(&self, status: &SnapshotStatus, purged: Option<u64>) -> Option<LogId> {
        let held = status.held.filter(|held| purged.is_none_or(|purged| held.index >= purged))?;
        let sent = self.sending.and_then(|snapshot| snapshot.last_log_id);
        if sent == Some(held) {
            return Some(held);
        }
        match self.raft.continues(held).await {
            Ok(()) => Some(held),
            Err(gap) => {
                tracing::debug!(%gap, "the log does not continue the target's state");
                None
            }
        }
    }
}

/// Waits until the leader has not polled for too long.
async fn until_unpolled(requests: watch::Receiver<(SeedRequest, Instant)>) {
    loop {
        let gives_up = requests.borrow().1 + UNPOLLED_TIMEOUT;
        if gives_up <= Instant::now() {
            return;
        }
        sleep_until(gives_up).await;
    }
}

fn send_error(error: SendError) -> AttemptError {
    match error {
        SendError::Call(error) => attempt_error(error),
        SendError::Export(StorageError::ExportOutdated) => {
            AttemptError::Transient(error.to_string())
        }
        SendError::Export(_) => {
            AttemptError::Final(SeedFailure::Export { reason: error.to_string() })
        }
    }
}

/// Classifies a failed request to the target as transient or permanent.
fn attempt_error(error: PeerCallError) -> AttemptError {
    match error {
        PeerCallError::Refused(PeerRefusal::StaleVote { known }) => {
            AttemptError::Final(SeedFailure::StaleVote { term: known.term })
        }
        PeerCallError::Refused(PeerRefusal::Storage { reason }) => {
            AttemptError::Final(SeedFailure::TargetStorage { reason })
        }
        PeerCallError::Refused(PeerRefusal::Invalid { reason }) => {
            AttemptError::Final(SeedFailure::TargetRefused { reason })
        }
        PeerCallError::Refused(
            PeerRefusal::Busy
            | PeerRefusal::Untrusted { .. }
            | PeerRefusal::NoSuchTransfer
            | PeerRefusal::Stopped { .. },
        )
        | PeerCallError::Unreachable { .. }
        | PeerCallError::Lost { .. }
        | PeerCallError::Request(_) => AttemptError::Transient(error.to_string()),
    }
}

const _: () = assert!(PIECE_TIMEOUT.as_secs() >= STATUS_TIMEOUT.as_secs());
