//! The leader's view of its followers: their progress, and when they last responded.

use std::time::Duration;

use openraft::Instant as _;

use super::Replication;
use crate::types::NodeId;

/// A follower that has been silent for longer is not used as a snapshot source.
const FOLLOWER_SILENT_MAX: Duration = Duration::from_secs(2);

/// A follower that has responded recently.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LiveFollower {
    /// The follower's ID.
    pub node_id: NodeId,
    /// Its peer address.
    pub peer_addr: String,
    /// Its match index.
    pub matched_index: u64,
}

/// The progress of a follower, as the leader sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FollowerGauges {
    /// The follower's ID.
    pub node_id: NodeId,
    /// The last index that it is known to have, or 0 if that is unknown.
    pub match_index: u64,
    /// The number of entries in the leader's log after that index.
    pub lag_entries: u64,
    /// The time since its last response, or since this node became the leader if there was none.
    pub unheard: Duration,
}

impl Replication {
    /// Returns the progress of each follower. Empty unless this node leads.
    pub fn followers(&self) -> Vec<FollowerGauges> {
        let metrics = self.engine.metrics();
        let (Some(replication), Some(heartbeat)) = (&metrics.replication, &metrics.heartbeat)
        else {
            return Vec::new();
        };
        let last = metrics.last_log_index.unwrap_or(0);
        let me = self.engine.node().node_id;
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

    /// On the leader, returns the voters that responded recently, longest log first.
    pub fn live_followers(&self) -> Vec<LiveFollower> {
        let metrics = self.engine.metrics();
        let (Some(replication), Some(heartbeat)) = (&metrics.replication, &metrics.heartbeat)
        else {
            return Vec::new();
        };
        let me = self.engine.node().node_id;
        let membership = metrics.membership_config.membership();
        let mut live = Vec::new();
        for id in membership.voter_ids().filter(|id| *id != me) {
            let heard = heartbeat.get(&id).and_then(Option::as_ref);
            let is_live = heard.is_some_and(|at| at.elapsed() < FOLLOWER_SILENT_MAX);
            let matched = replication.get(&id).copied().flatten();
            if let (true, Some(node), Some(matched)) = (is_live, membership.get_node(&id), matched)
            {
                let peer_addr = node.peer_addr.clone();
                live.push(LiveFollower { node_id: id, peer_addr, matched_index: matched.index });
            }
        }
        live.sort_by_key(|follower| (std::cmp::Reverse(follower.matched_index), follower.node_id));
        live
    }

    /// Returns how long this node has been the leader.
    fn leads_for(&self) -> Duration {
        let me = self.engine.node().node_id;
        let now = crate::clock::monotonic();
        let mut since = self.leads_since.lock();
        if self.engine.leader_id() != Some(me) {
            *since = None;
            return Duration::ZERO;
        }
        now.saturating_duration_since(*since.get_or_insert(now))
    }
}
