//! Loads the snapshot of a peer on a stopped node, as a stream or through a file in `incoming/`.
//!
//! The next attempt resumes an interrupted one if the peer still has that snapshot open.

use std::fs::OpenOptions;
use std::io::Write as _;
use std::path::Path;
use std::time::Duration;

use tokio::time::sleep;

use crate::actors::snapshot::parts;
use crate::rpc::api::{SnapshotInfo, SnapshotOpenRequest, SnapshotOpened, SnapshotReadRequest};
use crate::rpc::peer::{PeerCallError, PeerConnection, StreamRead};
use crate::runtime::blocking;
use crate::storage::repair::remove_unused_states;
use crate::storage::snapshot::{SnapshotFile, SnapshotHeader};
use crate::storage::state::{Loader, Prepared};
use crate::storage::{DataDir, StorageError};
use crate::types::snapshot_stream::StreamHead;

/// How long a peer may take to answer one call.
const CALL_MAX: Duration = Duration::from_secs(15);
/// The pause before a peer that writes a snapshot is asked again.
const WRITING_PAUSE: Duration = Duration::from_millis(200);
/// How often a peer that writes a snapshot is asked.
const WRITING_ASKED_MAX: u32 = 3_000;
/// How often a piece is requested again. The next peer would have to start from the beginning.
const RETRIES_MAX: u32 = 3;
const RETRY_PAUSE: Duration = Duration::from_secs(1);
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
    /// Its state differs from that of the others.
    #[error("other members held another state after its last entry")]
    Contradicted,
    /// It did not finish writing one.
    #[error("it does not finish writing a snapshot")]
    NeverWritten,
    /// The snapshot is invalid, or this node's disk failed.
    #[error(transparent)]
    Disk(#[from] StorageError),
}

/// Loads a snapshot that contains the entry `least`. `is_held` asks the other members about it, as early
/// as possible, because they remember only their recent states.
pub(super) async fn fetch<F: Future<Output = bool>>(
    peer: &PeerConnection,
    directory: &DataDir,
    loader: &Loader,
    least: Option<u64>,
    is_held: impl FnOnce(&SnapshotHeader) -> F,
) -> Result<Prepared, FetchError> {
    if peer.has_streams(CALL_MAX).await?
        && let Some(head) = peer.stream_open(least.unwrap_or(0), CALL_MAX).await?
    {
        discard(directory);
        if !is_held(&loader.header(&head)?).await {
            return Err(FetchError::Contradicted);
        }
        remove_unused_states(directory)?;
        return stream(peer, loader, &head).await;
    }
    loader.discard().await;
    let file = fetch_file(peer, directory, least).await?;
    // The open file stays readable.
    discard(directory);
    if !is_held(file.header()).await {
        return Err(FetchError::Contradicted);
    }
    remove_unused_states(directory)?;
    Ok(loader.file(file).await?)
}

async fn stream(
    peer: &PeerConnection,
    loader: &Loader,
    head: &StreamHead,
) -> Result<Prepared, FetchError> {
    let (mut load, mut failures) = (loader.stream(head).await?, 0);
    while !load.is_complete() {
        let request = StreamRead { id: head.id, from: load.cursor().clone() };
        match peer.stream_read(request, CALL_MAX).await {
            Ok(piece) => (load, failures) = (load.push(piece).await?, 0),
            Err(PeerCallError::Lost { .. } | PeerCallError::Unreachable { .. })
                if failures < RETRIES_MAX =>
            {
                failures += 1;
                sleep(RETRY_PAUSE).await;
            }
            Err(error) => {
                load.flush().await?;
                return Err(error.into());
            }
        }
    }
    Ok(load.finish().await?)
}

/// Fetches a snapshot that holds the entry `least` at least, into the directory's `incoming/`.
async fn fetch_file(
    peer: &PeerConnection,
    directory: &DataDir,
    least: Option<u64>,
) -> Result<SnapshotFile, FetchError> {
    let incoming = directory.incoming_path();
    let info = open(peer, begun(&incoming)).await?;
    let applied = info.last_log_id.map_or(0, |last| last.index);
    if let Some(least) = least.filter(|least| *least > applied) {
        // Else the next attempt would ask for it again.
        discard(directory);
        return Err(FetchError::Behind { applied, least });
    }
    let path = parts::path(&incoming, &info.digest);
    receive(peer, &info, &incoming, &path).await?;
    let opened = blocking(move || SnapshotFile::open(&path)).await;
    match opened {
        Ok(file) if file.digest() == info.digest => Ok(file),
        _ => {
            discard(directory);
            Err(FetchError::Damaged)
        }
    }
}

/// Removes the received files.
fn discard(directory: &DataDir) {
    if let Err(error) = parts::remove_all(&directory.incoming_path()) {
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
