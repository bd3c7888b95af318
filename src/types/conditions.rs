//! Conditions of the store that are reported to operators.

use serde::{Deserialize, Serialize};

use super::NodeId;
use super::archive::ArchiveStatus;

/// Why a read-only cluster refuses a write.
pub const READ_ONLY: &str =
    "the cluster is read-only; 'chainfire read-only off' allows writes again";

/// The state of the cluster that an operator may have to act on, as one member knows it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Conditions {
    pub is_read_only: bool,
    /// After a takeover, the members of the etcd cluster that have not run Chainfire yet.
    pub awaited: Vec<NodeId>,
    /// `None` if this member has no archive configured.
    pub archive: Option<ArchiveStatus>,
}
