//! Consensus operations for tests of whole nodes.

use openraft::async_runtime::WatchReceiver as _;

use super::handle::RaftHandle;
use super::peers::RaftPeers;
use crate::consensus::RaftLogId;
use crate::rpc::peer::PeerRefusal;
use crate::storage::SnapshotFile;
use crate::types::{NodeId, PeerAddress, Vote};

impl RaftHandle {
    /// Returns the interface for peers.
    pub(crate) fn peers(&self) -> RaftPeers {
        RaftPeers { parts: self.parts.clone() }
    }

    /// Returns the vote by which this node leads.
    pub(crate) fn leading_vote_for_test(&self) -> Option<Vote> {
        self.parts.engine.leading_vote()
    }

    /// Installs a snapshot as if the leader with this vote had sent it.
    pub(crate) async fn install_for_test(
        &self,
        vote: Vote,
        file: SnapshotFile,
    ) -> Result<Vote, PeerRefusal> {
        let prepared = self.parts.engine.state().loader().file(file).await.expect("loaded");
        self.parts.snapshots.install(vote, prepared).await
    }

    /// Adds a learner immediately, without seeding it.
    pub(crate) async fn add_unseeded_learner(&self, node_id: NodeId, peer_addr: String) {
        let address = PeerAddress { name: format!("n{node_id}"), peer_addr };
        let added = self.parts.engine.raft().add_learner(node_id, address, false).await;
        added.expect("the learner is taken");
    }

    /// Waits as a step of a join does before it decides on the membership.
    pub(crate) async fn await_committed_membership(&self) {
        let deadline = tokio::time::Instant::now() + crate::wait::WAIT_MAX;
        self.parts.members.await_committed(deadline).await.expect("committed");
    }

    /// Takes a snapshot, purges the log up to it, and returns its last index.
    pub(crate) async fn snapshot_and_purge(&self) -> u64 {
        let file = self.parts.engine.state().export(|_| false).await.expect("written");
        self.parts.engine.raft().trigger().snapshot().await.expect("running");
        let mut metrics = self.parts.engine.raft().metrics();
        let last = file.header().last_log_id.expect("entries").index;
        let reached = |of: Option<RaftLogId>| of.is_some_and(|it| it.index >= last);
        while !reached(metrics.borrow_and_update().snapshot) {
            metrics.changed().await.expect("running");
        }
        self.parts.engine.raft().trigger().purge_log(last).await.expect("running");
        while !reached(metrics.borrow_and_update().purged) {
            metrics.changed().await.expect("running");
        }
        last
    }
}
