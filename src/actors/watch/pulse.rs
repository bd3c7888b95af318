//! Whether this node keeps up with the cluster, for streams that would otherwise just fall silent.
//!
//! Silence looks the same on a quiet cluster and on a member that is cut off or has stopped applying.
//! A read barrier tells them apart: it passes only when a quorum confirms the leader and this node
//! has applied what is committed. One barrier at a time serves all streams, and writes nothing.
//!
//! # What must stay true
//! - A failover that takes less than [`CONFIRM_MAX`] is no trouble.
//! - A node without streams sends nothing, unless it is in trouble and has to notice its recovery.
//! - [`Trouble::Stopping`] is final.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::hub::WatchHub;
use crate::actors::raft::RaftHandle;
use crate::failpoint::{Fault, planted};
use crate::types::RequestError;

/// The pause between two barriers.
const PAUSE: Duration = Duration::from_millis(500);

/// How long a barrier may take. With [`PAUSE`], clients have 2 s of 5 left to go elsewhere.
const CONFIRM_MAX: Duration = Duration::from_millis(2_500);

/// The pause after a barrier that failed before its time was up.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Why the streams of this node may miss what happens in the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Trouble {
    /// This node is cut off, or the cluster has no quorum. It cannot tell which.
    #[error("this node cannot reach a quorum; use another node")]
    NoQuorum,
    /// The cluster has a leader, and this node does not apply its entries in time.
    #[error("this node has fallen behind the leader; use another node")]
    Behind,
    /// The node is shutting down.
    #[error("the node is stopping")]
    Stopping,
}

impl From<Trouble> for RequestError {
    fn from(trouble: Trouble) -> Self {
        Self::Unavailable { reason: trouble.to_string() }
    }
}

/// Keeps the hub's report of trouble up to date, for as long as it is polled.
pub(super) async fn check(raft: RaftHandle, hub: WatchHub) {
    loop {
        sleep(PAUSE).await;
        if !hub.needs_pulse() || planted(Fault::SilentWatch) {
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

async fn probe(raft: &RaftHandle) -> Option<Trouble> {
    let leadership = || {
        let progress = raft.progress();
        progress.leader_id.map(|leader_id| (leader_id, progress.term))
    };
    let (before, deadline) = (leadership(), Instant::now() + CONFIRM_MAX);
    while Instant::now() < deadline {
        if raft.read_barrier(deadline).await.is_ok() {
            return None;
        }
        sleep(RETRY_PAUSE).await;
    }
    // A leader that was elected meanwhile, or has just fallen silent, is no sign of a quorum.
    let was_led = before.is_some() && before == leadership();
    let is_heard = raft.without_leader() < CONFIRM_MAX / 2;
    Some(if was_led && is_heard { Trouble::Behind } else { Trouble::NoQuorum })
}
