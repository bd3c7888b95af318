//! The round trips to the other members, and a warning before one is too long.
//!
//! Heartbeats whose responses take longer than the configuration allows for count as lost. Then
//! the leader takes itself for cut off. The warning comes before that happens.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver as _;
use tokio::time::{MissedTickBehavior, interval};

use super::Replication;
use crate::types::NodeId;

/// How often the distances are looked at.
const LOOK_INTERVAL: Duration = Duration::from_secs(5);

impl Replication {
    /// The round trip to each other member that this node, while it leads, has heard from.
    pub fn distances(&self) -> BTreeMap<NodeId, Duration> {
        let server = self.engine.server().borrow_watched();
        let me = self.engine.node().node_id;
        let members: Vec<NodeId> = match server.current_leader == Some(me) {
            true => server.membership_config.membership().nodes().map(|(id, _)| *id).collect(),
            false => Vec::new(),
        };
        drop(server);
        let mut distances = self.engine.peers().distances();
        // A node that does not lead measures nothing: its last value would be out of date.
        distances.iter_mut().filter(|(peer, _)| !members.contains(peer)).for_each(
            |(_, distance)| {
                *distance = Duration::ZERO;
            },
        );
        distances
    }

    /// Returns whether the last heartbeat to `peer` went unanswered. The next one may be under way.
    pub fn is_late(&self, peer: NodeId) -> bool {
        self.acknowledged.by(peer).open_heartbeats.load(Relaxed) > 1
    }

    /// Sets whether this leader has lost its quorum. It then sends probes in place of heartbeats.
    pub fn set_lacks_quorum(&self, lacks_quorum: bool) {
        self.acknowledged.lacks_quorum.store(lacks_quorum, Relaxed);
    }

    /// Warns of each member whose round trip comes near the limit, once each time.
    pub async fn warn_of_distances(self: Arc<Self>) {
        let allowed = self.round_trip_max();
        let mut ticks = interval(LOOK_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut warned = Vec::new();
        loop {
            ticks.tick().await;
            for (peer, distance) in self.distances() {
                let is_known = warned.contains(&peer);
                match is_near(distance, allowed) {
                    true if !is_known => {
                        let (round_trip_ms, allowed_ms) =
                            (distance.as_millis(), allowed.as_millis());
                        tracing::warn!(
                            peer,
                            %round_trip_ms,
                            %allowed_ms,
                            "peer latency is near the limit; raise raft.round_trip_max_ms on every node"
                        );
                        warned.push(peer);
                    }
                    false => warned.retain(|known| *known != peer),
                    true => {}
                }
            }
        }
    }

    /// The longest round trip that the configuration allows for.
    pub fn round_trip_max(&self) -> Duration {
        Duration::from_millis(self.engine.raft().config().heartbeat_interval)
    }
}

/// Whether a round trip comes near the longest that is allowed for. The last third of it is left
/// for jitter and slow disks.
fn is_near(distance: Duration, allowed: Duration) -> bool {
    distance * 3 >= allowed * 2
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_thirds_of_what_is_allowed_are_near_it() {
        let allowed = Duration::from_millis(600);
        assert!(is_near(Duration::from_millis(400), allowed));
        assert!(!is_near(Duration::from_millis(399), allowed));
    }
}
