//! The peers' protocol: what the other nodes of the cluster call on this one.

use std::sync::Arc;

use tokio::time::Instant;

use super::error::ConsensusError;
use super::handle::RaftHandle;
use super::start::Parts;
use crate::rpc::peer::{
    AppendRequest, AppendResponse, AppliedWrite, ForwardedWrite, HashReport, PeerRefusal,
    TransferLeaderRequest, VoteRequest, VoteResponse,
};
use crate::types::{Distrust, LogId, NodeId, NodeStatus, RequestError, Vote};

/// Consensus, for the peers.
///
/// The handle is immutable and cheap to clone, and using it involves no mailbox.
#[derive(Clone)]
pub struct RaftPeers {
    pub(super) parts: Arc<Parts>,
}

impl RaftPeers {
    /// Takes a leader's entries, or its heartbeat.
    ///
    /// # Errors
    /// While a snapshot is installed, and when consensus has stopped.
    pub async fn append(&self, request: AppendRequest) -> Result<AppendResponse, PeerRefusal> {
        self.parts.election.heard(&request.vote);
        self.parts.replication.append(request).await
    }

    /// Votes for a candidate, or not.
    ///
    /// # Errors
    /// While this node does not trust what it holds, and when consensus has stopped.
    pub async fn vote(&self, request: VoteRequest) -> Result<VoteResponse, PeerRefusal> {
        self.parts.election.vote(request).await
    }

    /// Tells a node whether it would get this node's vote if it stood for election.
    ///
    /// # Errors
    /// As for [`vote`](Self::vote).
    pub async fn pre_vote(&self, request: VoteRequest) -> Result<VoteResponse, PeerRefusal> {
        self.parts.election.pre_vote(request).await
    }

    /// Takes over leadership from the leader that asks for it. Returns whether this node tries.
    ///
    /// # Errors
    /// As for [`vote`](Self::vote).
    pub async fn transfer_leader(
        &self,
        request: TransferLeaderRequest,
    ) -> Result<bool, PeerRefusal> {
        self.parts.election.transfer_leader(request).await
    }

    /// Proposes a write that a peer forwards. This node must lead; it never forwards.
    ///
    /// # Errors
    /// `Unavailable` when it does not lead; `OutcomeUnknown` when the write may have been applied.
    pub async fn propose(
        &self,
        caller: NodeId,
        write: ForwardedWrite,
        deadline: Instant,
    ) -> Result<AppliedWrite, RequestError> {
        self.parts
            .replication
            .awaited_by(caller, self.parts.writes.propose_local(write, deadline))
            .await
    }

    /// Confirms with a quorum that this node leads, and returns the entry that a node must have
    /// applied before it answers a linearizable read.
    ///
    /// # Errors
    /// When this node does not lead, or no quorum answers in time.
    pub async fn read_index(
        &self,
        caller: NodeId,
        deadline: Instant,
    ) -> Result<Option<LogId>, RequestError> {
        self.parts.replication.awaited_by(caller, self.parts.reads.read_index_local(deadline)).await
    }

    /// How this node voted last; none before its first vote.
    ///
    /// # Errors
    /// While this node does not trust what it holds.
    pub fn last_vote(&self) -> Result<Option<Vote>, PeerRefusal> {
        self.parts.election.last_vote()
    }

    /// What this node says of itself.
    pub fn status(&self) -> NodeStatus {
        RaftHandle { parts: self.parts.clone() }.status()
    }

    /// Whether this node has ever been part of a cluster.
    ///
    /// # Errors
    /// When consensus has stopped.
    pub async fn is_founded(&self) -> Result<bool, ConsensusError> {
        self.parts.members.is_founded().await
    }

    /// The hash of this node's state after the entry `index`.
    pub fn state_hash(&self, index: u64) -> HashReport {
        self.parts.integrity.hash_report(index)
    }

    /// The leader says that this node's state differs from the majority's after the entry `index`.
    pub fn state_differs(&self, index: u64) {
        self.parts.engine.trust().distrust(Distrust::StateDiffers { index });
    }

    /// The last connection that a peer had opened to this node has ended.
    pub fn disconnected(&self, peer: NodeId) {
        self.parts.election.peer_disconnected(peer);
    }
}
