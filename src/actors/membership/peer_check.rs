//! Decides whether a calling peer belongs to the cluster.
//!
//! Authentication proves that a peer has the cluster key, but not that it is, or still is, a
//! member. So requests are accepted only from members and joining nodes:
//!
//! ```text
//! the caller is known ────────────────────────────────────────> accept
//! it is unknown, and there is no leader ──> it was removed ───> reject
//!                                        └> it was not ───────> accept
//! it is unknown, and this node leads ─────────────────────────> reject
//! it is unknown, and the leader is asked ─> unknown there too > reject
//!                                        └> otherwise ────────> accept and log
//! ```
//!
//! A node that was down while the membership changed may not even know its leader, and other
//! members may have been down as well. So only a leader's rejection counts, and only while it
//! remains the leader. Stale information must not prevent a majority from forming.

use std::collections::HashMap;
use std::time::Duration;

use tokio::time::Instant;

use crate::actors::raft::RaftMembers;
use crate::failpoint::{Fault, planted};
use crate::rpc::peer::Lane;
use crate::sync::Mutex;
use crate::types::NodeId;

/// How long a verdict is cached. A joining node soon becomes known, and a removed one stays
/// unknown.
const VERDICT_TTL: Duration = Duration::from_secs(5);
/// The maximum number of cached verdicts. Node IDs are assigned sequentially, so a node normally
/// sees few unknown ones.
const VERDICTS_MAX: usize = 64;

/// Caches the leader's verdicts on peers that this node does not know.
#[derive(Debug, Default)]
pub(super) struct PeerCheck {
    verdicts: Mutex<HashMap<NodeId, CachedVerdict>>,
    /// Held while the leader is queried, so that all callers wait for a single query.
    query_lock: tokio::sync::Mutex<()>,
}

#[derive(Clone, Copy, Debug)]
struct CachedVerdict {
    belongs: bool,
    /// The leader that was queried, or `None` if no other node was the leader.
    leader: Option<NodeId>,
    until: Instant,
}

impl PeerCheck {
    /// Returns whether to accept requests from `node`.
    pub(super) async fn admits(&self, members: &RaftMembers, node: NodeId) -> bool {
        match self.known_verdict(members, node) {
            Some(belongs) => belongs,
            // Every peer request passes through here. Boxing keeps the future small for known
            // peers.
            None => Box::pin(self.query_leader(members, node)).await,
        }
    }

    async fn query_leader(&self, members: &RaftMembers, node: NodeId) -> bool {
        let _one_round = self.query_lock.lock().await;
        if let Some(belongs) = self.known_verdict(members, node) {
            return belongs;
        }
        let leader = members.remote_leader();
        let belongs = match &leader {
            None => !members.view().is_leader && !members.was_removed(node),
            Some((leader, address)) => {
                let peer = members.connection(*leader, address, Lane::Control);
                peer.knows(node, peer.quick_limit())
                    .await
                    .unwrap_or_else(|_| !members.was_removed(node))
            }
        };
        if belongs {
            tracing::warn!(node, "accepting requests from an unknown peer");
        } else {
            tracing::warn!(node, "refusing requests from a peer that is not a member");
        }
        self.cache(node, belongs, leader.map(|(id, _)| id));
        belongs
    }

    /// Returns the verdict if it can be given without querying the leader.
    fn known_verdict(&self, members: &RaftMembers, node: NodeId) -> Option<bool> {
        if members.knows(node).unwrap_or(true) {
            return Some(true);
        }
        if !members.has_recent_leader() {
            return Some(!members.was_removed(node) && !planted(Fault::StaleMemberRefuses));
        }
        let verdict = *self.verdicts.lock().get(&node)?;
        let is_valid =
            verdict.belongs || verdict.leader == members.remote_leader().map(|(id, _)| id);
        (is_valid && Instant::now() < verdict.until).then_some(verdict.belongs)
    }

    fn cache(&self, node: NodeId, belongs: bool, leader: Option<NodeId>) {
        let mut verdicts = self.verdicts.lock();
        let now = Instant::now();
        verdicts.retain(|_, verdict| now < verdict.until);
        if verdicts.len() < VERDICTS_MAX {
            verdicts.insert(node, CachedVerdict { belongs, leader, until: now + VERDICT_TTL });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_verdict_cache_is_bounded() {
        let peer_check = PeerCheck::default();
        for node in 0..10 * VERDICTS_MAX as u64 {
            peer_check.cache(node, false, None);
        }
        assert_eq!(peer_check.verdicts.lock().len(), VERDICTS_MAX);
    }
}
