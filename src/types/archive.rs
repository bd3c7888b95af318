//! Points in a store's history, and which of them its archive can restore.

use std::error::Error;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

/// A point in the history: at Unix time `time_ms`, the store had applied the entry `index` and was
/// at `revision`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Point {
    pub index: u64,
    pub revision: u64,
    pub time_ms: u64,
}

/// An interval of the history in which every point can be restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Restorable {
    pub from: Point,
    pub to: Point,
}

/// The archive as one member sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ArchiveStatus {
    /// The URL of the archive. It includes the store ID once that is known.
    pub url: String,
    /// The newest restorable intervals, in order. There is a gap between any two of them.
    pub ranges: Vec<Restorable>,
    /// The age of the oldest change of keys that cannot be restored, less the upload interval.
    pub lag_seconds: u64,
    /// Why the last attempt failed.
    pub error: Option<String>,
}

#[cfg(any(feature = "cli", feature = "server"))]
impl std::fmt::Display for Point {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        const END_OF_9999_MS: u64 = 253_402_300_799_999;
        let time = std::time::UNIX_EPOCH
            + std::time::Duration::from_millis(self.time_ms.min(END_OF_9999_MS));
        write!(f, "revision {} at {}", self.revision, humantime::format_rfc3339_millis(time))
    }
}

/// Why a requested snapshot is not in the archive.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum NotArchived {
    #[error("the leader has no archive; set backup.archive on every member")]
    NoArchive,
    #[error("the leader has changed; run the command again")]
    LeaderChanged,
    /// The log is not being uploaded, as the archive's status reports.
    #[error("{status}")]
    LogFailing { status: String },
    #[error(transparent)]
    Failed(Arc<dyn Error + Send + Sync>),
}
