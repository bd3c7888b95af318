//! Watches: being told of every change of some keys, in order.

use serde::{Deserialize, Serialize};

use super::{KeyRange, KeyValue};

/// Names a watch among those of one caller.
pub type WatchId = u64;

/// Ask to be told of changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreateWatch {
    /// The watch's name; the caller's own choice.
    pub id: WatchId,
    /// The keys watched.
    pub range: KeyRange,
    /// The first revision to tell of; 0 means whatever comes after now. One that is not reached yet
    /// is waited for.
    pub start_revision: u64,
    /// Tell with each change what was there before.
    pub prev_kv: bool,
    /// Leave out puts.
    pub skip_puts: bool,
    /// Leave out deletes.
    pub skip_deletes: bool,
}

impl CreateWatch {
    /// Every change of `range` from now on.
    pub fn new(id: WatchId, range: KeyRange) -> Self {
        let (start_revision, prev_kv) = (0, false);
        Self { id, range, start_revision, prev_kv, skip_puts: false, skip_deletes: false }
    }
}

/// A watch event: a put or delete of one key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WatchEvent {
    /// Whether the key was deleted. If so, only the key and `mod_revision` are set in `kv`.
    pub is_delete: bool,
    /// The key-value pair after the change.
    pub kv: KeyValue,
    /// The previous key-value pair, if it was requested, existed, and has not been compacted.
    pub prev_kv: Option<KeyValue>,
}

/// What a watch is told. Variants are only ever appended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum WatchUpdate {
    /// The watch stands. It is told of every change after this revision, or from its start on.
    Created {
        /// The watch.
        id: WatchId,
        /// The store's revision.
        revision: u64,
    },
    /// Changes, in the order in which they happened.
    Events {
        /// The watch.
        id: WatchId,
        /// The changes.
        events: Vec<WatchEvent>,
        /// Whether the last revision goes on in the next update of the watch.
        is_part: bool,
    },
    /// The watch has ended.
    Ended {
        /// The watch.
        id: WatchId,
        /// Why.
        reason: WatchEnd,
    },
}

/// Why a watch was cancelled. Variants are only ever appended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum WatchEnd {
    /// The revisions that the watch needs were compacted.
    #[error(
        "what happened before revision {compact_revision} was compacted; read the keys anew and watch \
         from there"
    )]
    Compacted {
        /// The oldest readable revision.
        compact_revision: u64,
    },
    /// The caller lacks read permission on the keys, or it was revoked.
    #[error("permission denied: {reason}")]
    PermissionDenied {
        /// The missing permission.
        reason: String,
    },
    /// The caller or the node has the maximum number of watches.
    #[error("at most {max} such watches are allowed")]
    TooMany {
        /// The limit.
        max: u64,
    },
    /// The caller already has a watch with this ID.
    #[error("there is a watch of this name")]
    DuplicateId,
    /// The range is empty: no key can be in it.
    #[error("no key can lie in the range")]
    EmptyRange,
    /// The bounds of the range are not valid keys.
    #[error("{reason}")]
    InvalidRange {
        /// What is wrong with them.
        reason: String,
    },
}
