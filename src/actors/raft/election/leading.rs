//! What a leader does to stay one, and to stop being one.
//!
//! openraft waits for the response to a heartbeat no longer than its own heartbeat interval. So
//! that interval must be the longest round trip with which the cluster works, which is too long to
//! notice a dead leader. The heartbeats in between are sent from here. openraft sends one heartbeat
//! at a time to each peer: when the round trip is longer than the interval, they go out once a
//! round trip. Each carries the time at which it was requested, so that a response never confirms
//! more than was asked.

use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver as _;
use tokio::time::{Instant, MissedTickBehavior, interval, timeout_at};

use super::Election;
use crate::types::NodeId;

/// When a member that does not take over leadership is asked again.
const TRANSFER_AGAIN: Duration = Duration::from_secs(2);

impl Election {
    /// Sends heartbeats while this node leads. Ends with consensus.
    pub async fn send_heartbeats(self: Arc<Self>) {
        let mut ticks = interval(self.timings.heartbeat());
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            if self.engine.leads() && self.engine.raft().trigger().heartbeat().await.is_err() {
                return;
            }
        }
    }

    /// Returns when this node knows of another leader.
    async fn another_leads(&self) {
        let (me, mut server) = (self.engine.node().node_id, self.engine.server().clone());
        while server.borrow_and_update().current_leader.is_none_or(|leader| leader == me) {
            if server.changed().await.is_err() {
                return;
            }
        }
    }

    /// Asks `to` to take over, and waits until another node leads.
    pub async fn hand_over_to(&self, to: NodeId, deadline: Instant) -> bool {
        // The message that asks the member to stand may get lost, and there is only one.
        while Instant::now() < deadline {
            if self.engine.raft().trigger().transfer_leader(to).await.is_err() {
                return false;
            }
            let again = deadline.min(Instant::now() + TRANSFER_AGAIN);
            if timeout_at(again, self.another_leads()).await.is_ok() {
                return true;
            }
        }
        false
    }
}
