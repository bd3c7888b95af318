//! etcd's `/health`, which both HTTP listeners serve.

use crate::actors::raft::RaftHandle;

/// What a node knows of itself without asking another.
#[derive(Clone, Copy, Debug, Default)]
pub struct Condition {
    /// Whether it knows a leader.
    pub has_leader: bool,
    /// Whether writes are refused because it is full.
    pub is_full: bool,
}

impl Condition {
    /// Returns that of a running node.
    pub fn of(raft: &RaftHandle) -> Self {
        Self { has_leader: raft.progress().leader_id.is_some(), is_full: raft.space().is_full }
    }

    /// Returns whether the node is healthy, and the body of the response. With `serializable=true` in the
    /// `query` it needs no quorum, and with `exclude=NOSPACE` no space.
    pub async fn health(
        self,
        query: Option<&str>,
        can_read: impl Future<Output = bool>,
    ) -> (bool, String) {
        let asks = |pair| query.is_some_and(|query| query.split('&').any(|found| found == pair));
        let reason = if self.is_full && !asks("exclude=NOSPACE") {
            "ALARM NOSPACE"
        } else if asks("serializable=true") {
            ""
        } else if !self.has_leader {
            "RAFT NO LEADER"
        } else if !can_read.await {
            "RANGE ERROR:etcdserver: request timed out"
        } else {
            ""
        };
        let is_healthy = reason.is_empty();
        (is_healthy, format!("{{\"health\":\"{is_healthy}\",\"reason\":\"{reason}\"}}"))
    }
}
