//! What a leader knows of its followers: how far each is, and when it last answered.

use std::sync::PoisonError;
use std::time::Duration;

use openraft::Instant as _;
use openraft::async_runtime::WatchReceiver as _;

use super::core::Core;
use crate::types::NodeId;

/// A follower as its leader knows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FollowerGauges {
    /// The follower.
    pub node_id: NodeId,
    /// The last entry that it is known to hold; 0 when none is.
    pub match_index: u64,
    /// Entries of the leader's log after that one.
    pub lag_entries: u64,
    /// How long ago it last answered; if it never did, how long this node has led.
    pub unheard: Duration,
}

impl Core {
    /// The followers; empty on a node that does not lead.
    pub(super) fn followers(&self) -> Vec<FollowerGauges> {
        let metrics = self.raft.metrics().borrow_watched().clone();
        let (Some(replication), Some(heartbeat)) = (&metrics.replication, &metrics.heartbeat)
        else {
            return Vec::new();
        };
        let last = metrics.last_log_index.unwrap_or(0);
        let me = self.node.node_id;
        let followers = replication.iter().filter(|(id, _)| **id != me);
        let gauges = followers.map(|(id, matched)| {
            let match_index = matched.map_or(0, |log_id| log_id.index);
            let heard = heartbeat.get(id).and_then(|at| at.as_ref()).map(|at| at.elapsed());
            let unheard = heard.unwrap_or_else(|| self.leads_for());
            let lag_entries = last.saturating_sub(match_index);
            FollowerGauges { node_id: *id, match_index, lag_entries, unheard }
        });
        gauges.collect()
    }

    /// How long this node has led.
    fn leads_for(&self) -> Duration {
        let me = self.node.node_id;
        let now = crate::clock::monotonic();
        let mut since = self.leads_since.lock().unwrap_or_else(PoisonError::into_inner);
        if self.leader_id() != Some(me) {
            *since = None;
            return Duration::ZERO;
        }
        now.saturating_duration_since(*since.get_or_insert(now))
    }
}
