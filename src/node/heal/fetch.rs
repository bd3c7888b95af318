//! Fetches a snapshot from a peer for a stopped node.
//!
//! The received part is in `incoming/`, as that of any other transfer. So the next attempt continues an
//! interrupted one, if the peer still has that file, and else replaces what is there.

use std::fs::OpenOptions;
use std::io::Write as _;
use std::path::Path;
use std::time::Duration;

use tokio::time::sleep;

use crate::actors::snapshot::parts;
use crate::rpc::api::{SnapshotInfo, SnapshotOpenRequest, SnapshotOpened, SnapshotReadRequest};
use crate::rpc::peer::{PeerCallError, PeerConnection};
use crate::runtime::blocking;
use crate::storage::snapshot::SnapshotFile;
use crate::storage::{DataDir, StorageError};

/// How long a peer may take to answer one call.
const CALL_MAX: Duration = Duration::from_secs(15);
/// The pause before a peer that writes a snapshot is asked again.
const WRITING_PAUSE: Duration = Duration::from_millis(200);
/// How often a peer that writes a snapshot is asked.
const WRITING_ASKED_MAX: u32 = 3_000;
/// Pieces of one transfer that may arrive damaged.
const DAMAGED_MAX: u32 = 3;

/// Why a peer gave no snapshot.
#[derive(Debug, thiserror::Error)]
pub(super) enum FetchError {
    /// The peer could not be asked, or refused.
    #[error(transparent)]
    Peer(#[from] PeerCallError),
    /// What it has does not reach what this node's log has lost.
    #[error("it has applied entry {applied}, this node's log begins after {least}")]
    Behind { applied: u64, least: u64 },
    /// What it sent is not what it has.
    #[error("what it sends arrives damaged")]
    Damaged,
    /// It did not finish writing one.
    #[error("it does not finish writing a snapshot")]
    NeverWritten,
    /// This node's disk refused.
    #[error(transparent)]
    Disk(StorageError),
}

/// Fetches a snapshot that holds the entry `least` at least, into the directory's `incoming/`.
pub(super) async fn fetch(
    peer: &PeerConnection,
    directory: &DataDir,
    least: Option<u64>,
) -> Result<SnapshotFile, FetchError> {
    let incoming = directory.incoming_path();
    let info = open(peer, begun(&incoming)).await?;
    let applied = info.last_log_id.map_or(0, |last| last.index);
    if let Some(least) = least.filter(|least| *least > applied) {
        // Else the next attempt would ask for it again.
        discard(directory, &info.digest);
        return Err(FetchError::Behind { applied, least });
    }
    let path = parts::path(&incoming, &info.digest);
    receive(peer, &info, &incoming, &path).await?;
    let opened = blocking(move || SnapshotFile::open(&path)).await;
    match opened {
        Ok(file) if file.digest() == info.digest => Ok(file),
        _ => {
            discard(directory, &info.digest);
            Err(FetchError::Damaged)
        }
    }
}

/// Removes a received file that cannot be used.
pub(super) fn discard(directory: &DataDir, digest: &[u8; 32]) {
    if let Err(error) = std::fs::remove_file(parts::path(&directory.incoming_path(), digest)) {
        tracing::debug!(%error, "what was received is removed with the next snapshot");
    }
}

/// The snapshot of which most is there; none when there is nothing to continue with.
fn begun(incoming: &Path) -> Option<[u8; 32]> {
    let parts = parts::list(incoming).ok()?.into_iter();
    parts.max_by_key(|part| part.received_bytes).map(|part| part.digest)
}

async fn open(peer: &PeerConnection, resume: Option<[u8; 32]>) -> Result<SnapshotInfo, FetchError> {
    let mut request = SnapshotOpenRequest { resume, least_index: None };
    for _ in 0..WRITING_ASKED_MAX {
        match peer.snapshot_open(request, CALL_MAX).await? {
            SnapshotOpened::Ready(info) => return Ok(info),
            SnapshotOpened::Writing { least_index } => {
                request.least_index = Some(least_index);
                sleep(WRITING_PAUSE).await;
            }
        }
    }
    Err(FetchError::NeverWritten)
}

/// Receives the missing part of the file at `path` in `incoming`, and syncs it.
async fn receive(
    peer: &PeerConnection,
    info: &SnapshotInfo,
    incoming: &Path,
    path: &Path,
) -> Result<(), FetchError> {
    let failed = |source| FetchError::Disk(StorageError::io("receive a snapshot in", path, source));
    let mut offset_bytes = parts::prepare(incoming, path, info.size_bytes).map_err(failed)?;
    let mut file = OpenOptions::new().append(true).open(path).map_err(failed)?;
    let mut damaged = 0;
    while offset_bytes < info.size_bytes {
        let request = SnapshotReadRequest { digest: info.digest, offset_bytes };
        let piece = peer.snapshot_read(request, CALL_MAX).await?;
        let fits = offset_bytes.saturating_add(piece.bytes.len() as u64) <= info.size_bytes;
        if piece.bytes.is_empty() || !fits || crc32fast::hash(&piece.bytes) != piece.checksum {
            damaged += 1;
            if damaged == DAMAGED_MAX {
                return Err(FetchError::Damaged);
            }
            continue;
        }
        offset_bytes += piece.bytes.len() as u64;
        // A blocking write is acceptable, because nothing else runs on this node.
        file.write_all(&piece.bytes).map_err(failed)?;
    }
    blocking(move || file.sync_all()).await.map_err(failed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_interrupted_transfer_is_continued_with_the_file_of_which_most_is_there() {
        let directory = tempfile::tempdir().unwrap();
        let incoming = directory.path().join("incoming");
        assert_eq!(begun(&incoming), None);
        for (digest, bytes) in [([1; 32], 10), ([2; 32], 30)] {
            let path = parts::path(&incoming, &digest);
            parts::prepare(&incoming, &path, 100).unwrap();
            std::fs::write(path, vec![0; bytes]).unwrap();
        }
        assert_eq!(begun(&incoming), Some([2; 32]));
    }
}
