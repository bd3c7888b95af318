//! What receiving and giving snapshots asks of consensus.

use std::sync::Arc;

use openraft::async_runtime::WatchReceiver as _;

use super::continuity::LogGap;
use super::core::{Core, NodeDescription};
use super::seeding::LiveFollower;
use crate::actors::transfer::RateLimiter;
use crate::actors::trust::Trust;
use crate::consensus::vote_from_openraft;
use crate::rpc::peer::{Lane, PeerConnection, PeerRefusal};
use crate::storage::StorageError;
use crate::storage::snapshot::SnapshotFile;
use crate::storage::state::StateStore;
use crate::types::{LogId, NodeId, RequestError, Vote};

/// Consensus, for the transfer of snapshots between nodes.
///
/// The handle is immutable and cheap to clone, and using it involves no mailbox.
#[derive(Clone)]
pub struct RaftSnapshots {
    pub(super) core: Arc<Core>,
}

impl RaftSnapshots {
    /// Who this node is.
    pub(in crate::actors) fn node(&self) -> &NodeDescription {
        &self.core.node
    }

    /// Whether this node trusts what it holds.
    pub(in crate::actors) fn trust(&self) -> &Trust {
        &self.core.trust
    }

    /// The state and its snapshots.
    pub(in crate::actors) fn state(&self) -> &StateStore {
        &self.core.state
    }

    /// Turns an error of the state into one for the caller; see
    /// [`RaftHandle::unreadable`](super::RaftHandle::unreadable).
    pub(in crate::actors) fn unreadable(&self, error: &StorageError) -> RequestError {
        self.core.unreadable(error)
    }

    /// The last entry that this node has applied.
    pub(in crate::actors) fn applied_log_id(&self) -> Option<LogId> {
        self.core.applied_log_id()
    }

    /// The last entry that this node's log no longer has.
    pub(in crate::actors) fn purged_index(&self) -> Option<u64> {
        self.core.raft.metrics().borrow_watched().purged.map(|log_id| log_id.index)
    }

    /// Whether this node's log continues a state whose last entry is `held`.
    pub(in crate::actors) async fn continues(&self, held: LogId) -> Result<(), LogGap> {
        self.core.continues(held).await
    }

    /// This node's vote, whether it was given to itself or to another.
    pub(in crate::actors) fn vote_now(&self) -> Vote {
        vote_from_openraft(&self.core.raft.metrics().borrow_watched().vote)
    }

    /// The vote by which this node leads; none when it does not.
    pub(in crate::actors) fn leading_vote(&self) -> Option<Vote> {
        self.core.leading_vote()
    }

    /// Refuses a vote when this node has seen a newer one.
    pub(in crate::actors) fn check_vote(&self, vote: &Vote) -> Result<(), PeerRefusal> {
        self.core.check_vote(vote)
    }

    /// Verifies a snapshot that came with `vote`, and builds its state, so that installing it is no more
    /// than a switch. The file may still be arriving.
    pub(in crate::actors) async fn build(
        &self,
        vote: Vote,
        file: SnapshotFile,
    ) -> Result<(), PeerRefusal> {
        self.core.build_snapshot(vote, file).await
    }

    /// Verifies and installs a snapshot that came with `vote`. Returns this node's vote.
    pub(in crate::actors) async fn install(
        &self,
        vote: Vote,
        file: SnapshotFile,
    ) -> Result<Vote, PeerRefusal> {
        self.core.install_snapshot(vote, file).await
    }

    /// Makes sure that the other members hold the state that this node holds, before a member begins
    /// with it.
    pub(in crate::actors) async fn check_agrees(&self) -> Result<(), RequestError> {
        if self.core.is_agreed().await? {
            return Ok(());
        }
        let reason = "the members' states differ, and no majority holds one".to_owned();
        Err(RequestError::Unavailable { reason })
    }

    /// Makes sure that no majority contradicts this node, before people save its state. When nobody can
    /// tell which state is right, they save that of each member to find out.
    pub(in crate::actors) async fn check_not_contradicted(&self) -> Result<(), RequestError> {
        self.core.is_agreed().await.map(drop)
    }

    /// On the leader: the voters that answered lately, the one with the longest log first.
    pub(in crate::actors) fn live_followers(&self) -> Vec<LiveFollower> {
        self.core.live_followers()
    }

    /// A connection to any node, a member or not.
    pub(in crate::actors) fn connection(
        &self,
        node_id: NodeId,
        peer_addr: &str,
        lane: Lane,
    ) -> PeerConnection {
        self.core.peers.peer(node_id, peer_addr, lane)
    }

    /// How fast snapshots are sent.
    pub(in crate::actors) fn rate_limiter(&self) -> RateLimiter {
        self.core.rate_limiter.clone()
    }
}
