//! What a node says of itself.

use std::sync::Arc;

use openraft::ServerState;

use super::handle::RaftHandle;
use crate::clock::wall;
use crate::types::{DeleteProgress, NodeId, NodeRole, NodeStatus, StagedDelete};

/// A reading of [`RaftHandle::progress`]. Indexes are 0 when there is nothing yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Progress {
    /// The leader that this node knows; none when it has not heard of it for a few seconds.
    pub leader_id: Option<NodeId>,
    /// This node's part in consensus.
    pub role: NodeRole,
    /// Its current term.
    pub term: u64,
    /// The last entry in its log.
    pub last_log_index: u64,
    /// The last entry its log no longer has.
    pub purged_index: u64,
    /// The last entry it knows to be committed.
    pub committed_index: u64,
    /// The last entry it has applied.
    pub applied_index: u64,
}

impl RaftHandle {
    /// How far consensus is.
    pub fn progress(&self) -> Progress {
        let metrics = self.parts.engine.metrics();
        let applied = self.parts.engine.state().applied().borrow().log_id;
        let is_led = self.parts.election.is_led();
        Progress {
            leader_id: metrics.current_leader.filter(|_| is_led),
            role: role_of(metrics.state),
            term: metrics.current_term,
            last_log_index: metrics.last_log_index.unwrap_or(0),
            purged_index: metrics.purged.map_or(0, |log_id| log_id.index),
            committed_index: metrics.local_committed.map_or(0, |log_id| log_id.index),
            applied_index: applied.map_or(0, |log_id| log_id.index),
        }
    }

    /// What this node says of itself.
    pub fn status(&self) -> NodeStatus {
        let progress = self.progress();
        let applied = *self.parts.engine.state().applied().borrow();
        // A size that cannot be read is 0.
        let log_size_bytes = self.parts.engine.log().stats().map_or(0, |stats| stats.file_bytes);
        let state_size_bytes =
            self.parts.engine.state().stats().map_or(0, |stats| stats.file_bytes);
        NodeStatus {
            node_id: self.parts.engine.node().node_id,
            name: self.parts.engine.node().name.clone(),
            cluster_id: self.parts.engine.node().cluster_id,
            leader_id: progress.leader_id,
            role: progress.role,
            term: progress.term,
            last_log_index: progress.last_log_index,
            applied_index: progress.applied_index,
            revision: applied.revision,
            compact_revision: self.compact_revision(),
            db_size_bytes: log_size_bytes + state_size_bytes,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            untrusted: self.parts.engine.trust().reasons().to_vec(),
            space: self.space(),
            deletes: self.deletes(),
            clock_ms: u64::try_from(wall().as_millis()).unwrap_or(u64::MAX),
            reads_format: self.parts.members.reads_format(),
            written_format: self.parts.engine.node_registry().written_format(),
            log_size_bytes,
        }
    }

    /// Deletes of many keys that are being written out, as this node has applied them.
    fn deletes(&self) -> Vec<DeleteProgress> {
        let deletes = self.parts.engine.state().staged_deletes();
        let open = Arc::clone(&deletes.borrow().open);
        let progress = |staged: &StagedDelete| DeleteProgress {
            revision: staged.revision,
            deleted: staged.deleted,
        };
        open.iter().map(progress).collect()
    }
}

fn role_of(state: ServerState) -> NodeRole {
    match state {
        ServerState::Leader => NodeRole::Leader,
        ServerState::Follower => NodeRole::Follower,
        ServerState::Candidate => NodeRole::Candidate,
        ServerState::Learner | ServerState::Shutdown => NodeRole::Learner,
    }
}
