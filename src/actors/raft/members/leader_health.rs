//! A leader whose disk is stalled or full hands over to a voter that does better.
//!
//! Followers still hear such a leader, so they would never replace it. It hands over only to a voter
//! that has applied or written what it has not: when all disks are slow, nothing changes.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::RaftMembers;
use crate::failpoint::{Fault, planted};
use crate::types::{NodeId, NodeRole};

/// How often a leader looks at itself.
const LOOK_EVERY: Duration = Duration::from_millis(250);
/// How long a committed entry may take to be on the leader's disk and applied.
const STALL_MAX: Duration = Duration::from_millis(1_500);
/// How long any entry may take to be on the leader's disk. It cannot commit if the quorum needs that.
const WRITE_MAX: Duration = Duration::from_secs(4);
/// How long a hand-over may take.
const HAND_OVER_MAX: Duration = Duration::from_secs(3);

impl RaftMembers {
    /// Hands over whenever that is due.
    pub(in crate::actors::raft) async fn lead_while_healthy(self) {
        // An entry that was committed at this time.
        let mut mark = (Instant::now(), 0);
        // An entry that was appended at this time.
        let mut appended = mark;
        loop {
            sleep(LOOK_EVERY).await;
            let (committed, view) = (self.engine.log().committed_index(), self.view());
            let written = view.matched.get(&self.engine.node().node_id).filter(|_| view.leads);
            let applied = self.engine.applied_log_id().map(|log_id| log_id.index);
            if written.copied().min(applied).is_none_or(|done| done >= mark.1) {
                mark = (Instant::now(), committed);
            }
            if !view.leads || written.copied().unwrap_or(0) >= appended.1 {
                appended = (Instant::now(), view.last_log_index);
            }
            let unwritten = (appended.0.elapsed() >= WRITE_MAX).then_some(appended.1);
            let is_stalled = (mark.0.elapsed() >= STALL_MAX || unwritten.is_some())
                && !planted(Fault::HungLeaderStays);
            let space = self.engine.state().space(0);
            // A quota is reached on every member alike.
            let is_short = space.is_short && !space.is_at_capacity;
            if self.engine.leads()
                && (is_stalled || is_short)
                && let Some(successor) = self.successor(mark.1, unwritten).await
            {
                let reason =
                    if is_stalled { "storage is stalled" } else { "the disk is nearly full" };
                tracing::warn!(successor, reason, "transferring leadership");
                self.election.hand_over_to(successor, Instant::now() + HAND_OVER_MAX).await;
            }
        }
    }

    /// The voter with space that has applied the most, and at least the entry `least`. It must also
    /// have the entry `unwritten` on its disk.
    async fn successor(&self, least: u64, unwritten: Option<u64>) -> Option<NodeId> {
        let matched = self.view().matched;
        let able = self.statuses().await.into_iter().filter(|status| {
            let is_healthy = status.untrusted.is_empty() && !status.space.is_short();
            is_healthy
                && status.role == NodeRole::Follower
                && status.applied_index >= least
                && matched.get(&status.node_id).copied() >= unwritten
        });
        able.max_by_key(|status| status.applied_index).map(|status| status.node_id)
    }
}
