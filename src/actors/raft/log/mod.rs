//! The log and the snapshots that replace its beginning.
//!
//! `retention` decides how much log is kept, and `upkeep` does it.
//! `install` replaces log and state by a received snapshot. `continuity` tells whether the log
//! continues another node's state.

mod continuity;
mod install;
mod retention;
mod upkeep;

use parking_lot::Mutex;
use std::sync::Arc;

use super::engine::{Engine, NodeDescription};
use super::integrity::Integrity;
use super::replication::{LiveFollower, Replication};
use crate::actors::transfer::Outbox;
use crate::actors::trust::Trust;
use crate::consensus::vote_from_openraft;
use crate::rpc::peer::{Lane, PeerConnection};
use crate::storage::StorageError;
use crate::storage::state::StateStore;
use crate::types::{LogId, NodeId, RequestError, Vote};

/// Consensus, for the transfer of snapshots between nodes.
///
/// The handle is immutable and cheap to clone, and using it involves no mailbox.
#[derive(Clone)]
pub struct RaftSnapshots {
    engine: Arc<Engine>,
    integrity: Arc<Integrity>,
    replication: Arc<Replication>,
    outbox: Outbox,
    /// The last entry that the archive has.
    archived: Arc<Mutex<Option<u64>>>,
}

impl RaftSnapshots {
    pub(super) fn new(
        engine: Arc<Engine>,
        integrity: Arc<Integrity>,
        replication: Arc<Replication>,
        outbox: Outbox,
    ) -> Self {
        Self { engine, integrity, replication, outbox, archived: Arc::default() }
    }

    /// Keeps the later entries for the archive, up to the log's size limit.
    pub(in crate::actors) fn hold_log_after(&self, index: u64) {
        *self.archived.lock() = Some(index);
    }

    /// Returns some entries from the start of a range; none if the first is not in the log.
    #[cfg(feature = "archive")]
    pub(in crate::actors) async fn read_log(
        &self,
        range: std::ops::Range<u64>,
    ) -> Vec<crate::types::LogEntry> {
        use openraft::RaftLogReader;
        // The log reports its own failures.
        let entries = self
            .engine
            .log()
            .reader()
            .limited_get_log_entries(range.start, range.end)
            .await
            .unwrap_or_default();
        let consecutive =
            entries.iter().zip(range).take_while(|(entry, index)| entry.log_id.index == *index);
        consecutive.map(|(entry, _)| crate::consensus::entry_from_openraft(entry)).collect()
    }

    /// Who this node is.
    pub(in crate::actors) fn node(&self) -> &NodeDescription {
        self.engine.node()
    }

    /// Whether this node trusts what it holds.
    pub(in crate::actors) fn trust(&self) -> &Trust {
        self.engine.trust()
    }

    /// The state and its snapshots.
    pub(in crate::actors) fn state(&self) -> &StateStore {
        self.engine.state()
    }

    /// Turns an error of the state into one for the caller; see
    /// [`RaftHandle::unreadable`](super::RaftHandle::unreadable).
    pub(in crate::actors) fn unreadable(&self, error: &StorageError) -> RequestError {
        self.engine.unreadable(error)
    }

    /// The last entry that this node has applied.
    pub(in crate::actors) fn applied_log_id(&self) -> Option<LogId> {
        self.engine.applied_log_id()
    }

    /// The last entry that this node's log no longer has.
    pub(in crate::actors) fn purged_index(&self) -> Option<u64> {
        self.engine.metrics().purged.map(|log_id| log_id.index)
    }

    /// This node's vote, whether it was given to itself or to another.
    pub(in crate::actors) fn vote_now(&self) -> Vote {
        vote_from_openraft(&self.engine.metrics().vote)
    }

    /// The vote by which this node leads; none when it does not.
    pub(in crate::actors) fn leading_vote(&self) -> Option<Vote> {
        self.engine.leading_vote()
    }

    /// Makes sure that the other members hold the state that this node holds, before a member begins
    /// with it.
    pub(in crate::actors) async fn check_agrees(&self) -> Result<(), RequestError> {
        if self.integrity.is_agreed().await? {
            return Ok(());
        }
        let reason = "the members' states differ, and no majority holds one".to_owned();
        Err(RequestError::Unavailable { reason })
    }

    /// Makes sure that no majority contradicts this node, before people save its state. When nobody can
    /// tell which state is right, they save that of each member to find out.
    pub(in crate::actors) async fn check_not_contradicted(&self) -> Result<(), RequestError> {
        self.integrity.is_agreed().await.map(drop)
    }

    /// On the leader: the voters that answered lately, the one with the longest log first.
    pub(in crate::actors) fn live_followers(&self) -> Vec<LiveFollower> {
        self.replication.live_followers()
    }

    /// A connection to any node, a member or not.
    pub(in crate::actors) fn connection(&self, node_id: NodeId, peer_addr: &str) -> PeerConnection {
        self.engine.peers().peer(node_id, peer_addr, Lane::Snapshot)
    }

    /// The snapshots that this node is sending.
    pub(in crate::actors) fn outbox(&self) -> &Outbox {
        &self.outbox
    }
}
