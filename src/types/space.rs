//! How much space a node's state uses.

use serde::{Deserialize, Serialize};

/// How much space a node's state uses and may use.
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
    /// Returns whether the node can hold no more now. Unless it is also full, other programs have
    /// taken its disk, and the cluster goes on without it if it can.
    pub fn is_short(&self) -> bool {
        self.is_full || self.used_bytes >= self.limit_bytes
    }
}

/// A delete of many keys that is being written out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteProgress {
    /// Its main revision.
    pub revision: u64,
    /// How many keys are written out so far.
    pub deleted: u64,
}
