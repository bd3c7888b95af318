//! Stops a follower from replaying more writes than its disk holds.
//!
//! The log may lead through a state that is too large for this member, even if the cluster has
//! deleted the data since. So the follower pauses while a snapshot still fits beside its state. It
//! reports that, and gets a snapshot once the cluster's data are within its limit.
//!
//! # Invariants
//! - Only entries that were committed without this member are held back.
//! - Deletes and compactions before the first such entry are accepted, because they may free space.

use std::time::Duration;

use openraft::async_runtime::WatchReceiver as _;
use tokio::time::Instant;

use super::Replication;
use crate::rpc::peer::{AppendRequest, AppendResponse, PeerRefusal};
use crate::storage::budget::entries_growth;
use crate::sync::Mutex;
use crate::types::entry_commands::commands_of;
use crate::types::{LogCommand, LogEntry, LogEntryPayload};

/// A shorter pause is not reported, because a flush or a purge may end it.
const PAUSE_MIN: Duration = Duration::from_secs(2);

/// A follower's progress through the entries that were committed without it.
#[derive(Default)]
pub(super) struct Replay(Mutex<Progress>);

#[derive(Default)]
struct Progress {
    /// The index of the last replayed entry.
    last: u64,
    /// What the entries up to it may add to the state. It is reset once they are applied.
    coming_bytes: u64,
    /// The index of the entry that is held back, and since when.
    paused: Option<(u64, Instant)>,
    /// The index of the last pause that was logged.
    logged: Option<u64>,
}

impl Replication {
    /// Handles an append or a heartbeat from the leader, up to the first entry that does not fit.
    pub async fn append(&self, mut request: AppendRequest) -> Result<AppendResponse, PeerRefusal> {
        let Some(fitting) = self.first_unfit(&request) else {
            return self.append_all(request).await;
        };
        let index = request.entries[fitting].log_id.index;
        debug_assert!(
            request.leader_commit.is_some_and(|committed| index <= committed.index),
            "only a committed entry is held back"
        );
        request.entries.truncate(fitting);
        let last = request.entries.last().map(|entry| entry.log_id);
        // Even without entries, the leader must learn of a conflict, or it never sends a snapshot.
        match self.append_all(request).await? {
            AppendResponse::Success { .. } if last.is_some() => {
                Ok(AppendResponse::PartialSuccess(last))
            }
            AppendResponse::Success { .. } => {
                self.note_pause(index);
                Err(PeerRefusal::Storage { reason: "it has no space to replay the log".to_owned() })
            }
            other => Ok(other),
        }
    }

    /// Returns the index of the entry that this member has no space to replay.
    pub fn paused_at(&self) -> Option<u64> {
        let (index, since) = self.replay.0.lock().paused?;
        let is_next = self.applied_index() + 1 == index;
        let is_settled = since.elapsed() >= PAUSE_MIN && !self.engine.state().is_compacting();
        (is_next && is_settled).then_some(index)
    }

    fn note_pause(&self, index: u64) {
        let is_lasting = self.paused_at() == Some(index);
        let mut progress = self.replay.0.lock();
        progress.paused =
            progress.paused.filter(|it| it.0 == index).or(Some((index, Instant::now())));
        if is_lasting && progress.logged.replace(index) != Some(index) {
            tracing::error!(
                index,
                "no space to replay the log; add disk space here, or delete keys"
            );
        }
    }

    /// Returns the position of the first entry to hold back, and counts those before it.
    fn first_unfit(&self, request: &AppendRequest) -> Option<usize> {
        let committed = request.leader_commit?.index;
        let first =
            request.entries.first().map(|it| it.log_id.index).filter(|it| *it <= committed)?;
        let (applied, space) = (self.applied_index(), self.engine.state().space(0));
        let stored = self.engine.raft().metrics().borrow_watched().last_log_index.unwrap_or(0);
        let mut progress = self.replay.0.lock();
        // The leader also sends entries again if they were never appended.
        if applied >= progress.last.min(first.saturating_sub(1)) {
            progress.coming_bytes = 0;
        }
        request.entries.iter().position(|LogEntry { log_id, payload }| {
            let LogEntryPayload::Commands(commands) = payload else { return false };
            if !(stored + 1..=committed).contains(&log_id.index) {
                return false;
            }
            if space.used_bytes + progress.coming_bytes >= space.budget.replay_max {
                return adds_data(commands);
            }
            progress.last = log_id.index;
            progress.coming_bytes += entries_growth(commands.len() as u64);
            false
        })
    }

    fn applied_index(&self) -> u64 {
        self.engine.applied_log_id().map_or(0, |log_id| log_id.index)
    }
}

fn adds_data(commands: &[u8]) -> bool {
    let mut decoded =
        commands_of(commands).flat_map(|command| command.and_then(LogCommand::decode));
    decoded.any(|(command, _)| command.operation.adds_data())
}
