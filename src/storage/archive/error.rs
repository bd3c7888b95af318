//! Why the archive cannot be read or written.

use std::io;

use crate::auth::sealed_file::OpenSealedError;
use crate::storage::envelope::EnvelopeError;
use crate::storage::{SnapshotError, StorageError};
use crate::types::StoreId;
use crate::types::archive::Point;

/// A failure of the bucket, of one object, or of a restore.
#[derive(Debug, thiserror::Error)]
pub enum ArchiveError {
    #[error("{url}: {reason}")]
    Unavailable { url: String, reason: String },
    #[error("{url}: {reason}")]
    Damaged { url: String, reason: Damage },
    #[error(
        "{url}: it is in cold storage such as Glacier; restore the archive's objects from there, \
         and exempt the archive from the bucket's lifecycle rules"
    )]
    Cold { url: String },
    #[error("{reason}; {}", alternative(*nearest))]
    Unreachable { reason: String, nearest: Option<Point> },
    #[error(
        "the target is past the end of the archive {url} (omit --to-time and --to-revision to \
         restore the latest point); {}",
        alternative(*nearest)
    )]
    PastTheEnd { url: String, nearest: Option<Point> },
    #[error(transparent)]
    Storage(#[from] StorageError),
}

/// Why an object cannot be used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Damage {
    #[error("it is missing")]
    Missing,
    #[error("it is too large")]
    TooLarge,
    #[error("it is truncated or damaged")]
    Malformed,
    #[error("it is sealed; give its cluster's key file with --cluster-key")]
    NoKey,
    #[error("it is not sealed, but its snapshot is")]
    NotSealed,
    #[error("it is a copy of another object, {store}/{}", name.escape_debug())]
    Misplaced { store: StoreId, name: String },
    #[error("it lacks entries")]
    LacksEntries,
    #[error("replaying it does not reproduce the cluster's state hash")]
    OtherHash,
    #[error(transparent)]
    Seal(#[from] OpenSealedError),
    #[error(transparent)]
    Envelope(#[from] EnvelopeError),
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    #[error(transparent)]
    Header(#[from] io::Error),
}

impl ArchiveError {
    /// Returns whether an object is sealed, and no key was given.
    pub fn lacks_key(&self) -> bool {
        matches!(self, Self::Damaged { reason: Damage::NoKey, .. })
    }
}

fn alternative(nearest: Option<Point>) -> String {
    match nearest {
        Some(point) => format!("the nearest restorable point is {point}"),
        None => "no earlier point can be restored".to_owned(),
    }
}
