//! Proposals and reads: what services and most actors need of consensus.

use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver as _;
use tokio::sync::watch;
use tokio::time::Instant;

use super::core::{Core, NodeDescription, ServerWatch};
use super::pacing::AwaitsCommits;
use super::proposals::Proposals;
use super::status::Progress;
use crate::actors::trust::Trust;
use crate::rpc::peer::ForwardedWrite;
use crate::storage::StorageError;
use crate::storage::state::{Applied, View};
use crate::telemetry::SlowLog;
use crate::types::{NodeId, NodeStatus, OperationResponse, RequestError, SpaceUse};

/// Consensus, for whoever has a request.
///
/// The handle is immutable and cheap to clone, and using it involves no mailbox.
#[derive(Clone)]
pub struct RaftHandle {
    pub(super) core: Arc<Core>,
}

impl RaftHandle {
    /// Who this node is.
    pub fn node(&self) -> &NodeDescription {
        &self.core.node
    }

    /// Whether this node trusts what it holds.
    pub fn trust(&self) -> &Trust {
        &self.core.trust
    }

    /// Proposes a write on any node and returns what the state machine answers.
    ///
    /// # Errors
    /// [`RequestError::OutcomeUnknown`] when the write may have been applied; any other error means
    /// that it was not.
    pub async fn propose(
        &self,
        write: &ForwardedWrite,
        deadline: Instant,
    ) -> Result<OperationResponse, RequestError> {
        self.core.propose(write, deadline).await
    }

    /// Returns once this node's state reflects every write acknowledged before the call.
    ///
    /// # Errors
    /// When no quorum confirms it in time, and while this node does not trust its state.
    pub async fn read_barrier(&self, deadline: Instant) -> Result<(), RequestError> {
        self.core.read_barrier(deadline).await
    }

    /// The state as this node has applied it at this moment.
    ///
    /// # Errors
    /// While this node does not trust its state, and when it cannot be read.
    pub fn view(&self) -> Result<View, RequestError> {
        self.core.trust.check_serves()?;
        self.core.state.view().map_err(|error| self.unreadable(&error))
    }

    /// Turns an error that a view returned into one for the caller: another node can answer. A
    /// state that is damaged is distrusted from now on.
    pub fn unreadable(&self, error: &StorageError) -> RequestError {
        self.core.unreadable(error)
    }

    /// Follows what this node has applied: the last entry, its revision and its replicated time.
    pub fn applied(&self) -> watch::Receiver<Applied> {
        self.core.state.applied()
    }

    /// Says that somebody waits for what is applied, until the result is dropped. The leader tells
    /// this node of each commit at once meanwhile, and else within a few milliseconds.
    pub fn await_commits(&self) -> AwaitsCommits {
        self.core.commit_waiters.begin()
    }

    /// The replicated time of the last command that this node has applied, in milliseconds.
    pub fn applied_time_ms(&self) -> u64 {
        self.core.applied_time_ms()
    }

    /// The replicated time in milliseconds: what a command carries that is proposed here now.
    pub fn replicated_time_ms(&self) -> u64 {
        self.core.replicated_time_ms()
    }

    /// How far the replicated clock has moved past the last applied command, in milliseconds; 0 on
    /// a node that does not lead. A change of leaders loses this time. Whoever has something to
    /// expire proposes a command in time to keep it.
    pub fn unwritten_time_ms(&self) -> u64 {
        self.core.clock.unwritten_ms(self.core.applied_time_ms())
    }

    /// The leader this node knows.
    pub fn leader_id(&self) -> Option<NodeId> {
        self.core.leader_id()
    }

    /// For how long this node has been without a sign that the cluster has a leader.
    pub fn without_leader(&self) -> Duration {
        self.core.without_leader()
    }

    /// Whether this node leads, as far as it knows.
    pub fn leads(&self) -> bool {
        self.core.leads()
    }

    /// Follows whether this node leads.
    pub fn leadership(&self) -> LeadershipWatch {
        LeadershipWatch { node_id: self.core.node.node_id, server: self.core.server.clone() }
    }

    /// Whether this node is a member, and no join of it is under way, as far as it has applied.
    pub fn has_joined(&self) -> bool {
        self.core.has_joined()
    }

    /// How far consensus is.
    pub fn progress(&self) -> Progress {
        self.core.progress()
    }

    /// Counts of the proposals that this node made as a leader.
    pub fn proposals(&self) -> Proposals {
        self.core.proposals.read()
    }

    /// Where slow requests are told of.
    pub fn slow_log(&self) -> &SlowLog {
        &self.core.slow
    }

    /// What this node says of itself.
    pub fn status(&self) -> NodeStatus {
        self.core.status()
    }

    /// How much room this node has.
    pub fn space(&self) -> SpaceUse {
        self.core.space()
    }
}

/// Follows whether a node leads.
pub struct LeadershipWatch {
    node_id: NodeId,
    server: ServerWatch,
}

impl LeadershipWatch {
    /// Returns when the node leads, or no longer does, as `leads` asks; at once if that is so
    /// already. Returns false when consensus has stopped.
    pub async fn until(&mut self, leads: bool) -> bool {
        while (self.server.borrow_and_update().current_leader == Some(self.node_id)) != leads {
            if self.server.changed().await.is_err() {
                return false;
            }
        }
        true
    }
}
