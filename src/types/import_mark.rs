//! The progress of an exact import from etcd, as the state records it.

use serde::{Deserialize, Serialize};

use super::Revision;

/// The sub-revision of a [`Mark`] whose main revision takes no more changes.
pub const CLOSED: u32 = u32::MAX;

/// The progress of an import.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mark {
    /// Whether the import is still in progress.
    pub is_importing: bool,
    /// The store's main revision after the last step, and the next sub-revision or [`CLOSED`].
    pub next: Revision,
    /// The IDs of etcd's members.
    pub source: Vec<u64>,
}
