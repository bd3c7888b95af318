//! Decides whether a node that calls belongs to the cluster.
//!
//! Whoever has the cluster's key file can prove that. It does not prove that its node is a member,
//! or still is one. So calls are taken only of members and of nodes that join:
//!
//! ```text
//! this node knows the caller ──────────────────────> in
//! it does not, and hears no leader ─> was removed ─> out
//!                                   └> was not ────> in
//! it does not, and leads ──────────────────────────> out
//! it does not, and asks its leader ─> "unknown" ───> out
//!                                   └> otherwise ──> in, and this is logged
//! ```
//!
//! A node that was away while the cluster changed may not know its own leader, and other members may
//! have been away as well. So only a leader's "unknown" counts, and only while it leads: outdated
//! knowledge must not keep a majority from forming.

use std::collections::HashMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::actors::raft::RaftMembers;
use crate::failpoint::{Fault, planted};
use crate::rpc::peer::Lane;
use crate::types::NodeId;

/// How long an answer counts. A node that joins becomes known, and one that left stays unknown.
const COUNTS_FOR: Duration = Duration::from_secs(5);
/// Most answers that are kept. Node ids are assigned one after the other, so an honest node meets
/// few that it does not know.
const KEPT_MAX: usize = 64;

/// What the leader said about nodes that this one does not know.
#[derive(Debug, Default)]
pub(super) struct Vouching {
    said: Mutex<HashMap<NodeId, Said>>,
    /// Held while the leader is asked: all callers wait for one question.
    asking: tokio::sync::Mutex<()>,
}

#[derive(Clone, Copy, Debug)]
struct Said {
    belongs: bool,
    /// The leader that was asked; none when no other node led.
    leader: Option<NodeId>,
    until: Instant,
}

impl Vouching {
    /// Returns whether the calls of `node` are taken.
    pub(super) async fn admits(&self, members: &RaftMembers, node: NodeId) -> bool {
        match self.at_once(members, node) {
            Some(belongs) => belongs,
            // Every call passes here, and only those of strangers need the room for this.
            None => Box::pin(self.ask(members, node)).await,
        }
    }

    async fn ask(&self, members: &RaftMembers, node: NodeId) -> bool {
        let _one_round = self.asking.lock().await;
        if let Some(belongs) = self.at_once(members, node) {
            return belongs;
        }
        let leader = members.leader_elsewhere();
        let belongs = match &leader {
            None => !members.view().leads && !members.was_removed(node),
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
        self.keep(node, belongs, leader.map(|(id, _)| id));
        belongs
    }

    /// Returns what is known without asking.
    fn at_once(&self, members: &RaftMembers, node: NodeId) -> Option<bool> {
        if members.knows(node).unwrap_or(true) {
            return Some(true);
        }
        if !members.is_led() {
            return Some(!members.was_removed(node) && !planted(Fault::StaleMemberRefuses));
        }
        let said = *self.said.lock().get(&node)?;
        let counts = said.belongs || said.leader == members.leader_elsewhere().map(|(id, _)| id);
        (counts && Instant::now() < said.until).then_some(said.belongs)
    }

    fn keep(&self, node: NodeId, belongs: bool, leader: Option<NodeId>) {
        let mut said = self.said.lock();
        let now = Instant::now();
        said.retain(|_, said| now < said.until);
        if said.len() < KEPT_MAX {
            said.insert(node, Said { belongs, leader, until: now + COUNTS_FOR });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_more_answers_are_kept_than_there_is_room_for() {
        let vouching = Vouching::default();
        for node in 0..10 * KEPT_MAX as u64 {
            vouching.keep(node, false, None);
        }
        assert_eq!(vouching.said.lock().len(), KEPT_MAX);
    }
}
