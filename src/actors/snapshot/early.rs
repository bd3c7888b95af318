//! Sending the beginning of a snapshot while the rest is being written.
//!
//! The pieces travel under the random name of the draft. When the file is finished, the target
//! renames what it has to the file's digest, and the ordinary transfer resumes from there.
//!
//! # On failure
//! Nothing depends on this. After any error, the ordinary transfer sends what the target lacks.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::actors::raft::RaftSnapshots;
use crate::actors::transfer::{PIECE_MAX, offer};
use crate::rpc::peer::{DRAFT_SIZE, PeerCallError, PeerConnection, SnapshotChunk, SnapshotRename};
use crate::rpc::transport::limits::SNAPSHOT_CHUNK_BYTES_MAX;
use crate::runtime::blocking;
use crate::storage::snapshot::{Draft, SnapshotFile};
use crate::types::Vote;

/// A smaller snapshot is written so soon that sending it early gains nothing.
const DRAFT_BYTES_MIN: u64 = 32 << 20;
/// How often the sender looks whether the file has grown.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Sends drafts to one target.
pub(super) struct EarlySender<'a> {
    raft: &'a RaftSnapshots,
    target: &'a PeerConnection,
    vote: Vote,
    /// The draft that was offered last, and how many of its bytes the target has.
    sent: Option<(Arc<Draft>, u64)>,
}

impl<'a> EarlySender<'a> {
    pub(super) fn new(raft: &'a RaftSnapshots, target: &'a PeerConnection, vote: Vote) -> Self {
        Self { raft, target, vote, sent: None }
    }

    /// Runs `export` and sends what it writes. The target then has that as a part of the result.
    pub(super) async fn beside<E>(
        mut self,
        export: impl Future<Output = Result<SnapshotFile, E>>,
    ) -> Result<SnapshotFile, E> {
        let ended = CancellationToken::new();
        let export = async {
            let _ended = ended.drop_guard_ref();
            export.await
        };
        let (exported, sent) = tokio::join!(export, self.send_until(&ended));
        let file = exported?;
        if let Err(error) = self.rename(&file).await.and(sent) {
            tracing::debug!(%error, "cannot send a snapshot while it is written");
        }
        Ok(file)
    }

    /// Never leaves a call unanswered, because the target takes one step at a time.
    async fn send_until(&mut self, ended: &CancellationToken) -> Result<(), PeerCallError> {
        let (drafts, rate_limiter) = (self.raft.state().drafts(), self.raft.rate_limiter());
        while !ended.is_cancelled() {
            let draft = drafts.borrow().clone();
            let Some(chunk) = self.next_chunk(draft).await? else {
                ended.run_until_cancelled(sleep(POLL_INTERVAL)).await;
                continue;
            };
            if ended.run_until_cancelled(rate_limiter.admit(chunk.bytes.len())).await.is_some() {
                let progress = self.target.snapshot_chunk(chunk, PIECE_MAX).await?;
                self.sent.iter_mut().for_each(|(_, bytes)| *bytes = progress.offset_bytes);
            }
        }
        Ok(())
    }

    /// Returns the next piece if it is written. Offers a new draft when it is large enough.
    async fn next_chunk(
        &mut self,
        draft: Option<Arc<Draft>>,
    ) -> Result<Option<SnapshotChunk>, PeerCallError> {
        let Some(draft) = draft else { return Ok(None) };
        let Some(&(_, offset_bytes)) = self.sent.as_ref().filter(|it| it.0.name == draft.name)
        else {
            if read(&draft, DRAFT_BYTES_MIN, 1).await.is_some() {
                let offer = offer(&draft.header, self.vote, DRAFT_SIZE, draft.name);
                let progress = self.target.snapshot_offer(offer, PIECE_MAX).await?;
                self.sent = Some((draft, progress.offset_bytes));
            }
            return Ok(None);
        };
        Ok(read(&draft, offset_bytes, SNAPSHOT_CHUNK_BYTES_MAX).await.map(|bytes| {
            let checksum = crc32fast::hash(&bytes);
            SnapshotChunk { digest: draft.name, offset_bytes, checksum, bytes: bytes.into() }
        }))
    }

    async fn rename(&self, file: &SnapshotFile) -> Result<(), PeerCallError> {
        let digest = file.digest();
        let Some((draft, _)) = self.sent.as_ref().filter(|it| it.0.digest.get() == Some(&digest))
        else {
            return Ok(());
        };
        self.target.snapshot_rename(SnapshotRename { draft: draft.name, digest }, PIECE_MAX).await
    }
}

/// Returns none after an error too. If it lasts, the ordinary transfer reports it.
async fn read(draft: &Arc<Draft>, offset: u64, bytes: usize) -> Option<Vec<u8>> {
    let draft = Arc::clone(draft);
    blocking(move || draft.read(offset, bytes)).await.ok()?
}
