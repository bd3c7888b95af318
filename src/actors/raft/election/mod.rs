//! Who leads.
//!
//! `failover` stands for election when the leader is silent for longer than `timings` allows, and
//! `votes` answers candidates. `leading` is the leader's part: heartbeats, and handing over.

mod failover;
mod leading;
mod timings;
mod votes;

use std::sync::Arc;
use std::time::Duration;

use openraft::ServerState;
use openraft::async_runtime::WatchReceiver as _;
use parking_lot::Mutex;
use tokio::sync::Notify;

use self::timings::{Silence, Timings};
use super::engine::{Engine, quorum_heard_at};
use crate::clock::monotonic;
use crate::config::RaftConfig;
use crate::types::{NodeId, Vote};

/// This node's part in elections, and what it hears of its leader.
pub struct Election {
    engine: Arc<Engine>,
    timings: Timings,
    silence: Mutex<Silence>,
    /// The leader whose connection ended last.
    disconnected: Mutex<Option<NodeId>>,
    /// Notified when that happens.
    connection_ended: Notify,
    /// The term that the last leadership transfer asked this node to lead.
    transfer_term: Mutex<Option<u64>>,
    /// The leadership transfer that this node began last.
    outgoing: Mutex<Option<leading::Transfer>>,
}

impl Election {
    /// Nothing was heard yet.
    pub fn new(engine: Arc<Engine>, config: &RaftConfig) -> Self {
        let timings = Timings::new(config);
        let silence = Mutex::new(Silence::new(timings, monotonic()));
        let (disconnected, connection_ended, transfer_term, outgoing) = Default::default();
        Self { engine, timings, silence, disconnected, connection_ended, transfer_term, outgoing }
    }

    /// An append with this vote has arrived. One of a deposed leader is no sign of the current one.
    pub fn heard(&self, vote: &Vote) {
        let term = self.engine.server().borrow_watched().vote.leader_id().term;
        if vote.term >= term {
            self.silence.lock().heard(monotonic());
        }
    }

    /// How long no leader was heard. Of no meaning on the leader.
    pub fn unheard(&self) -> Duration {
        monotonic().saturating_duration_since(self.silence.lock().heard_at())
    }

    /// For how long this node has been without a sign that the cluster has a leader. A leader needs one
    /// from a quorum.
    pub fn without_leader(&self) -> Duration {
        let now = monotonic();
        let metrics = self.engine.raft().metrics();
        let metrics = metrics.borrow_watched();
        let by_quorum = match metrics.state {
            ServerState::Leader => quorum_heard_at(&metrics, now),
            _ => None,
        };
        now.saturating_duration_since(by_quorum.unwrap_or_else(|| self.silence.lock().heard_at()))
    }

    /// Whether there was a sign of a leader within the longest silence that a node waits for.
    pub fn is_led(&self) -> bool {
        self.without_leader() <= self.timings.limit_max()
    }

    /// The last connection of this peer to this node has ended.
    pub fn peer_disconnected(&self, peer: NodeId) {
        if self.engine.leader_id() == Some(peer) {
            *self.disconnected.lock() = Some(peer);
            self.connection_ended.notify_one();
        }
    }
}
