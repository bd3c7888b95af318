//! Checks that this node keeps up with the cluster, so that its streams do not silently go stale.
//!
//! A quiet cluster looks the same as a member that is partitioned or has stopped applying entries.
//! A read barrier distinguishes them, because it succeeds only if a quorum confirms the leader and
//! this node has applied the committed entries. One barrier at a time serves all streams, and it
//! writes nothing.
//!
//! # Invariants
//! - A failover that takes less than [`CONFIRM_TIMEOUT`] is not a fault, unless this node caused it.
//! - A node without streams sends nothing, unless it has a fault and must detect its recovery.
//! - [`StreamFault::Stopping`] is final.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::hub::WatchHub;
use crate::actors::raft::RaftHandle;
use crate::failpoint::{Fault, planted};
use crate::types::RequestError;

/// The pause between two barriers.
const PAUSE: Duration = Duration::from_millis(500);

/// The timeout of a barrier. Together with [`PAUSE`], it leaves clients 2 s out of 5 s to switch to
/// another node.
const CONFIRM_TIMEOUT: Duration = Duration::from_millis(2_500);

/// The timeout on a former leader that has just found itself isolated. The other members' clients have
/// already paused until then, and those that queue for a lock also wait for this node's clients.
const ISOLATED_TIMEOUT: Duration = Duration::from_secs(1);

/// The pause after a barrier that failed before its deadline.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// The reason why this node's streams may miss changes in the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum StreamFault {
    /// This node is partitioned, or the cluster has no quorum. The node cannot distinguish the two.
    #[error("this node cannot reach a quorum; use another node")]
    NoQuorum,
    /// The cluster has a leader, but this node does not apply its entries in time.
    #[error("this node has fallen behind the leader; use another node")]
    Behind,
    /// The node is shutting down.
    #[error("the node is stopping")]
    Stopping,
}

impl From<StreamFault> for RequestError {
    fn from(trouble: StreamFault) -> Self {
        Self::Unavailable { reason: trouble.to_string() }
    }
}

/// Keeps the hub's fault status up to date, for as long as it is polled.
pub(super) async fn check(raft: RaftHandle, hub: WatchHub) {
    loop {
        sleep(PAUSE).await;
        if !hub.needs_liveness_check() || planted(Fault::SilentWatch) {
            continue;
        }
        let trouble = probe(&raft).await;
        if hub.report(trouble) {
            match trouble {
                Some(trouble) => tracing::warn!(%trouble, "redirecting streams to other nodes"),
                None => tracing::info!("streams are served again"),
            }
        }
    }
}

async fn probe(raft: &RaftHandle) -> Option<StreamFault> {
    let leadership = || {
        let progress = raft.progress();
        progress.leader_id.map(|leader_id| (leader_id, progress.term))
    };
    let is_isolated = raft.was_isolated_within(CONFIRM_TIMEOUT);
    let timeout = if is_isolated { ISOLATED_TIMEOUT } else { CONFIRM_TIMEOUT };
    let (before, deadline) = (leadership(), Instant::now() + timeout);
    while Instant::now() < deadline {
        if raft.read_barrier(deadline).await.is_ok() {
            return None;
        }
        sleep(RETRY_PAUSE).await;
    }
    // A newly elected leader, or one that has just gone silent, is no evidence of a quorum.
    let was_led = before.is_some() && before == leadership();
    let is_heard = raft.without_leader() < timeout / 2;
    Some(if was_led && is_heard { StreamFault::Behind } else { StreamFault::NoQuorum })
}
