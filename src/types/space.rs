//! How much space a node's state uses.

use serde::{Deserialize, Serialize};

/// A node's storage usage and limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SpaceUse {
    /// Bytes of database pages in use, plus changes that are not yet written to the database.
    pub used_bytes: u64,
    /// The size at which writes are refused: the quota, or less when the disk has less space.
    pub limit_bytes: u64,
    /// Whether the node counts as full. It becomes full at the limit, and stays so until it is well
    /// below it.
    pub is_full: bool,
}

impl SpaceUse {
    /// Returns whether the node is out of space. If it is not also full, other programs have filled
    /// its disk, and the cluster continues without it if possible.
    pub fn is_short(&self) -> bool {
        self.is_full || self.used_bytes >= self.limit_bytes
    }
}

/// The progress of a large delete.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteProgress {
    /// Its revision.
    pub revision: u64,
    /// The number of keys processed so far.
    pub deleted: u64,
}
