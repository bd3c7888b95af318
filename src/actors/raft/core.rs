//! What the handles of consensus share, and what every file of this room builds on.
//!
//! The core is made once, when consensus starts. It outlives a restart of the raft actor, which
//! only tends consensus; when consensus itself stops, every call returns an error and the node
//! stops.

use std::sync::{Arc, Mutex};
use std::time::Instant;

use openraft::async_runtime::WatchReceiver as _;
use tokio::sync::RwLock;

use super::acknowledged::AllAcknowledged;
use super::agreement::Compared;
use super::clock::ReplicatedClock;
use super::leader_watch::LeaderWatch;
use super::long_writes::LongWrites;
use super::other_members::OtherMembers;
use super::pacing::CommitWaiters;
use super::proposal_queue::ProposalQueue;
use super::proposals::ProposalCounts;
use super::read_queue::ReadQueue;
use crate::actors::transfer::RateLimiter;
use crate::actors::trust::Trust;
use crate::consensus::TypeConfig;
use crate::rpc::peer::PeerConnections;
use crate::storage::StorageError;
use crate::storage::log::LogStore;
use crate::storage::state::StateStore;
use crate::telemetry::SlowLog;
use crate::types::{ClusterId, NodeId, NodeRegistry, RequestError};

/// openraft with our types.
pub(super) type Raft = openraft::Raft<TypeConfig, StateStore>;
/// openraft's slowly changing metrics: who leads, who is a member.
pub(super) type ServerMetrics = openraft::metrics::RaftServerMetrics<TypeConfig>;
/// Follows these metrics.
pub(super) type ServerWatch = openraft::alias::WatchReceiverOf<TypeConfig, ServerMetrics>;

/// Who this node is.
#[derive(Clone, Debug)]
pub struct NodeDescription {
    /// Its id.
    pub node_id: NodeId,
    /// Its name.
    pub name: String,
    /// Its cluster.
    pub cluster_id: ClusterId,
}

/// Consensus with everything that belongs to it on this node.
pub struct Core {
    pub(super) node: NodeDescription,
    /// The newest format of commands that this node reads.
    pub(super) command_format: u8,
    pub(super) trust: Trust,
    /// Where slow requests are told of.
    pub(super) slow: Arc<SlowLog>,
    pub(super) raft: Raft,
    pub(super) server: ServerWatch,
    pub(super) log: LogStore,
    pub(super) state: StateStore,
    pub(super) peers: PeerConnections,
    /// How fast snapshots are sent.
    pub(super) rate_limiter: RateLimiter,
    pub(super) clock: ReplicatedClock,
    /// Who waits on this node for what is committed.
    pub(super) commit_waiters: CommitWaiters,
    /// What each follower acknowledged, and how soon it needs the next append.
    pub(super) acknowledged: AllAcknowledged,
    /// Linearizable reads that wait for a round.
    pub(super) reads: ReadQueue,
    pub(super) proposals: ProposalCounts,
    /// Commands on their way to consensus.
    pub(super) queue: ProposalQueue,
    /// Long writes that this node has under way as a leader.
    pub(super) long_writes: LongWrites,
    /// What comparing the members' states has shown.
    pub(super) compared: Compared,
    /// What is heard of the leader.
    pub(super) leader: LeaderWatch,
    /// Which other members are full.
    pub(super) others: OtherMembers,
    /// Since when this node leads, as far as it was looked at.
    pub(super) leads_since: Mutex<Option<Instant>>,
    /// Held for reading by each append under way, for writing while a snapshot is installed.
    pub(super) install_gate: RwLock<()>,
}

/// Where a request for the leader has to go.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Leadership {
    /// This node leads.
    Local,
    /// Another node does.
    Remote { node_id: NodeId, addr: String },
    /// Nobody is known to.
    Unknown,
}

impl Core {
    /// The leader this node knows.
    pub(super) fn leader_id(&self) -> Option<NodeId> {
        self.server.borrow_watched().current_leader
    }

    /// Whether this node leads, as far as it knows.
    pub(super) fn leads(&self) -> bool {
        self.leader_id() == Some(self.node.node_id)
    }

    /// Where a request for the leader has to go, as far as this node knows.
    pub(super) fn leadership(&self) -> Leadership {
        let server = self.server.borrow_watched();
        match server.current_leader {
            None => Leadership::Unknown,
            Some(id) if id == self.node.node_id => Leadership::Local,
            Some(id) => match server.membership_config.get_node(&id) {
                None => Leadership::Unknown,
                Some(node) => Leadership::Remote { node_id: id, addr: node.peer_addr.clone() },
            },
        }
    }

    /// What the cluster remembers of its nodes, as this node has applied it.
    pub(super) fn node_registry(&self) -> Arc<NodeRegistry> {
        Arc::clone(&self.state.node_registry().borrow())
    }

    /// What whoever met this error in a view tells its caller: another node can answer. A state
    /// that is not what was written is distrusted from now on.
    pub(super) fn unreadable(&self, error: &StorageError) -> RequestError {
        tracing::error!(%error, "the state cannot be read");
        self.state.note_damage(error);
        RequestError::Unavailable { reason: format!("the state cannot be read: {error}") }
    }
}
