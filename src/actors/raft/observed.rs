//! Accessors through which `tests/simulation` observes a running node. Other builds omit them.

use super::RaftHandle;
use crate::types::NodeId;

impl RaftHandle {
    /// Returns the voters and learners in the newest membership of this node's log.
    pub fn member_ids(&self) -> Vec<NodeId> {
        self.parts.members.view().nodes.into_keys().collect()
    }

    /// Returns the last index that is to be purged, and the last that has been.
    pub fn purge_progress(&self) -> (u64, u64) {
        (self.parts.replication.purge_index(), self.parts.snapshots.purged_index().unwrap_or(0))
    }

    /// Returns the hash of the state after an entry, if it is recent enough.
    pub fn hash_after(&self, index: u64) -> Option<String> {
        self.parts.integrity.hash_report(index).hash.map(|hash| format!("{hash:?}"))
    }
}
