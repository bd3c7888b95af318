//! Proposals and reads: what services and most actors need of consensus.

use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver as _;
use tokio::sync::watch;
use tokio::time::Instant;

use super::engine::{NodeDescription, ServerWatch};
use super::start::Parts;
use super::write::Proposals;
use crate::actors::trust::Trust;
use crate::budget::Reservation;
use crate::machine::StateView as _;
use crate::rpc::peer::ForwardedWrite;
use crate::rpc::peer::Occupant;
use crate::storage::StorageError;
use crate::storage::state::{Applied, HistoryPins, StagedDeletes, View};
use crate::telemetry::SlowLog;
use crate::types::{
    AccessTables, LeaseId, LogOperation, NodeId, OperationResponse, RequestError, SpaceUse,
    StoreRegistry,
};

/// Consensus, for whoever has a request.
///
/// The handle is immutable and cheap to clone, and using it involves no mailbox.
#[derive(Clone)]
pub struct RaftHandle {
    pub(super) parts: Arc<Parts>,
}

impl RaftHandle {
    /// Who this node is.
    pub fn node(&self) -> &NodeDescription {
        self.parts.engine.node()
    }

    /// Whether this node trusts what it holds.
    pub fn trust(&self) -> &Trust {
        self.parts.engine.trust()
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
        self.parts.writes.propose(write, deadline).await
    }

    /// Like [`propose`](Self::propose), without a request ID or a permission check.
    pub(crate) async fn propose_internal(
        &self,
        operation: impl Into<LogOperation>,
        deadline: Instant,
    ) -> Result<OperationResponse, RequestError> {
        self.propose(&ForwardedWrite::of_cluster(operation), deadline).await
    }

    /// Returns once this node's state reflects every write acknowledged before the call.
    ///
    /// # Errors
    /// When no quorum confirms it in time, and while this node does not trust its state.
    pub async fn read_barrier(&self, deadline: Instant) -> Result<(), RequestError> {
        self.parts.reads.read_barrier(deadline).await
    }

    /// The state as this node has applied it at this moment.
    ///
    /// # Errors
    /// While this node does not trust its state, and when it cannot be read.
    pub fn view(&self) -> Result<View, RequestError> {
        self.parts.engine.trust().check_serves()?;
        self.parts.engine.state().view().map_err(|error| self.unreadable(&error))
    }

    /// Turns an error that a view returned into one for the caller: another node can answer. A
    /// state that is damaged is distrusted from now on.
    pub fn unreadable(&self, error: &StorageError) -> RequestError {
        self.parts.engine.unreadable(error)
    }

    /// Follows what this node has applied: the last entry, its revision and its replicated time.
    pub fn applied(&self) -> watch::Receiver<Applied> {
        self.parts.engine.state().applied()
    }

    /// Says that somebody waits for what is applied, until the result is dropped. The leader tells
    /// this node of each commit at once meanwhile, and else within a few milliseconds.
    pub fn await_commits(&self) -> Reservation {
        self.parts.replication.await_commits()
    }

    /// The replicated time of the last command that this node has applied, in milliseconds.
    pub fn applied_time_ms(&self) -> u64 {
        self.parts.engine.applied_time_ms()
    }

    /// The replicated time in milliseconds: what a command carries that is proposed here now.
    pub fn replicated_time_ms(&self) -> u64 {
        self.parts.clock.replicated_time_ms()
    }

    /// How far the replicated clock has moved past the last applied command, in milliseconds; 0 on
    /// a node that does not lead. A change of leaders loses this time. Whoever has something to
    /// expire proposes a command in time to keep it.
    pub fn unwritten_time_ms(&self) -> u64 {
        self.parts.clock.unwritten_ms()
    }

    /// The leader this node knows.
    pub fn leader_id(&self) -> Option<NodeId> {
        self.parts.engine.leader_id()
    }

    /// For how long this node has been without a sign that the cluster has a leader.
    pub fn without_leader(&self) -> Duration {
        self.parts.election.without_leader()
    }

    /// Whether this node leads, as far as it knows.
    pub fn leads(&self) -> bool {
        self.parts.engine.leads()
    }

    /// Follows whether this node leads.
    pub fn leadership(&self) -> LeadershipWatch {
        LeadershipWatch {
            node_id: self.parts.engine.node().node_id,
            server: self.parts.engine.server().clone(),
        }
    }

    /// Whether this node is a member, and no join of it is under way, as far as it has applied.
    pub fn has_joined(&self) -> bool {
        self.parts.members.has_joined()
    }

    /// Whether the member list has this node's addresses.
    pub fn is_published(&self) -> bool {
        self.parts.members.published(self.node().node_id).is_some()
    }

    /// Counts of the proposals that this node made as a leader.
    pub fn proposals(&self) -> Proposals {
        self.parts.writes.proposals()
    }

    /// Where slow requests are told of.
    pub fn slow_log(&self) -> &SlowLog {
        self.parts.writes.slow_log()
    }

    /// The last entry after which all members that answered held the same state, and whether they
    /// lately did not and no majority held one state. Of meaning on the leader.
    pub fn compared(&self) -> (u64, bool) {
        self.parts.integrity.compared()
    }

    /// Confirms with a quorum that this node leads, and waits until it has applied what is
    /// committed.
    pub(in crate::actors) async fn confirm_leadership(
        &self,
        deadline: Instant,
    ) -> Result<(), RequestError> {
        self.parts.reads.read_index_local(deadline).await?;
        self.parts.reads.read_barrier(deadline).await
    }

    /// Returns the revision to compact at, if history has to give way for space.
    pub(in crate::actors) fn revision_to_compact_for_space(&self) -> Option<u64> {
        self.parts.engine.state().revision_to_compact(self.parts.writes.history_limit())
    }

    /// Whether compacted history is still to be removed from this node's disk.
    pub fn is_compacting(&self) -> bool {
        self.parts.engine.state().is_compacting()
    }

    /// Returns the last compacted revision.
    pub fn compact_revision(&self) -> u64 {
        self.parts.engine.state().compact_revision()
    }

    /// Returns what delays the removal of compacted history on this node.
    pub fn history_pins(&self) -> &HistoryPins {
        self.parts.engine.state().pins()
    }

    /// Removes compacted history that is no longer pinned.
    pub(in crate::actors) fn remove_unpinned(&self) {
        self.parts.engine.state().remove_unpinned();
    }

    /// Follows what the cluster remembers about its nodes.
    pub fn node_registry(&self) -> watch::Receiver<Arc<StoreRegistry>> {
        self.parts.engine.state().node_registry()
    }

    /// Returns the command format that the cluster writes.
    pub fn written_format(&self) -> u8 {
        self.parts.engine.node_registry().written_format()
    }

    /// Returns the node registry as it is now.
    pub fn registry(&self) -> Arc<StoreRegistry> {
        self.parts.engine.node_registry()
    }

    /// Returns the members whose peer address was updated, and that do not respond at the new one.
    pub async fn pending_moves(&self) -> Vec<NodeId> {
        let peers = self.parts.engine.peers();
        let listed = Arc::clone(&self.parts.engine.state().peer_addrs().borrow());
        let mut asked = Vec::new();
        for (&node, address) in listed.iter() {
            if peers.addresses_of(node).len() > 1 {
                asked.push(async move {
                    (peers.occupant(node, address).await == Occupant::Nobody).then_some(node)
                });
            }
        }
        futures_util::future::join_all(asked).await.into_iter().flatten().collect()
    }

    /// How much room this node has.
    pub fn space(&self) -> SpaceUse {
        self.parts.writes.space()
    }
}

/// What the state tells those who follow it.
impl RaftHandle {
    /// The main revision that this node has applied.
    pub fn applied_revision(&self) -> u64 {
        self.parts.engine.state().applied().borrow().revision
    }

    /// Users, roles and keys as this node has applied them. Whoever sees a change sees those that were
    /// applied before it.
    pub fn access(&self) -> Arc<AccessTables> {
        self.parts.engine.state().access_now()
    }

    /// Follows the deletes that are visible and not written out yet.
    pub fn staged_deletes(&self) -> watch::Receiver<StagedDeletes> {
        self.parts.engine.state().staged_deletes()
    }

    /// Whether there is any lease.
    pub fn has_leases(&self) -> bool {
        self.parts.engine.state().leases() > 0
    }

    /// Up to `limit` leases whose time is up for sure by the clock of this node, which leads, with the
    /// deadline of each.
    pub fn due_leases(&self, limit: usize) -> Vec<(LeaseId, u64)> {
        let mut due = self.parts.engine.state().due_leases(self.replicated_time_ms(), limit);
        if due.is_empty() {
            return due;
        }
        let Ok(view) = self.view() else { return Vec::new() };
        due.retain(|&(id, deadline_ms)| {
            view.lease(id).is_some_and(|lease| {
                self.parts.clock.has_passed(deadline_ms.saturating_sub(lease.ttl_ms), deadline_ms)
            })
        });
        due
    }

    /// Up to `limit` leases with a larger name than `after`, ascending.
    pub fn lease_ids(&self, after: LeaseId, limit: usize) -> Vec<LeaseId> {
        self.parts.engine.state().lease_ids(after, limit)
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
