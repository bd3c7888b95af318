//! Receives a snapshot from a peer, piece by piece, and has it installed.
//!
//! A transfer is named by the digest of the file, so one that was cut goes on where it stopped,
//! also after a restart of the actor or the node: the pieces lie in `incoming/DIGEST.part`. One
//! transfer at a time; an offer of another snapshot replaces the one under way.
//!
//! # What must stay true
//! - A piece is taken only at the end of what is there and only with the right checksum.
//! - A snapshot is refused, and its pieces are deleted, as soon as it is clear that it does not fit.
//! - Nothing is installed before the whole file was verified against its digest and its chunks.
//! - A vote older than this node's is refused *before* openraft sees the snapshot: it would stop
//!   consensus. `actors/raft/log/install` holds the rest of what must be decided before.
//!
//! # On failure
//! The actor forgets the transfer; the file stays, and the sender offers the snapshot again. A file
//! that was found to be damaged is removed, and so is everything when a join has failed for good.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::sync::oneshot;

use super::ahead::BuildAhead;
use super::parts;
use crate::actors::myself::Myself;
use crate::actors::raft::RaftSnapshots;
use crate::rpc::peer::{
    DRAFT_SIZE, PeerRefusal, SnapshotChunk, SnapshotOffer, SnapshotProgress, SnapshotRename,
};
use crate::runtime::{blocking, in_place};
use crate::storage::snapshot::SnapshotFile;
use crate::storage::{StateStore, StorageError};
use crate::telemetry::NodeMetrics;
use crate::types::Vote;

pub(super) type Reply<T> = oneshot::Sender<Result<T, PeerRefusal>>;

/// What the receiving side is told.
pub enum ApplyMessage {
    /// A peer offers a snapshot; replies where to start.
    Offer(Box<SnapshotOffer>, Reply<SnapshotProgress>),
    /// A peer sends a piece; replies where to go on.
    Chunk(SnapshotChunk, Reply<SnapshotProgress>),
    /// A peer names the snapshot that its draft has become.
    Rename(SnapshotRename, Reply<()>),
    /// A peer says that all was sent; replies the node's vote once it is installed.
    Install([u8; 32], Reply<Vote>),
    /// No snapshot will come: remove what was received. Replies when that is done.
    Abandon(Reply<()>),
    /// A piece of this file was written, which is now so long. Sent by its task; passes the reply on.
    Written([u8; 32], Result<u64, PeerRefusal>, Reply<SnapshotProgress>),
    /// Installing this file has ended. Sent by its task; passes the reply on.
    Installed([u8; 32], Result<Vote, PeerRefusal>, Reply<Vote>),
}

/// The receiving side of the snapshot actor.
pub(super) struct Receiver {
    raft: RaftSnapshots,
    /// Where pieces are collected.
    incoming: PathBuf,
    metrics: NodeMetrics,
    /// How long a transfer may stand still before what was built of it is removed.
    stall_max: Duration,
    myself: Myself<ApplyMessage>,
    transfer: Option<Transfer>,
    /// The last snapshot that could not be stored.
    refused: Option<[u8; 32]>,
}

struct Transfer {
    offer: SnapshotOffer,
    path: PathBuf,
    received_bytes: u64,
    phase: Phase,
    /// What builds the state while the file arrives; none before the file is there.
    ahead: Option<BuildAhead>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// Ready for the next piece.
    Receiving,
    /// A piece is being written, or the whole installed.
    Busy,
}

impl Receiver {
    pub(super) fn new(
        raft: RaftSnapshots,
        incoming: PathBuf,
        metrics: NodeMetrics,
        stall_max: Duration,
        myself: Myself<ApplyMessage>,
    ) -> Self {
        Self { raft, incoming, metrics, stall_max, myself, transfer: None, refused: None }
    }

    pub(super) fn handle(&mut self, message: ApplyMessage) {
        match message {
            ApplyMessage::Offer(offer, reply) => on_offer(self, *offer, reply),
            ApplyMessage::Chunk(chunk, reply) => on_chunk(self, chunk, reply),
            ApplyMessage::Rename(request, reply) => on_rename(self, request, reply),
            ApplyMessage::Install(digest, reply) => on_install(self, digest, reply),
            ApplyMessage::Abandon(reply) => on_abandon(self, reply),
            ApplyMessage::Written(digest, outcome, reply) => {
                on_written(self, digest, outcome, reply)
            }
            ApplyMessage::Installed(digest, outcome, reply) => {
                self.transfer.take_if(|transfer| transfer.offer.digest == digest);
                response(reply, outcome);
            }
        }
    }
}

/// Opens (or reopens) the file for the offer, off the mailbox; `Written` carries the answer.
fn on_offer(state: &mut Receiver, offer: SnapshotOffer, reply: Reply<SnapshotProgress>) {
    if state.transfer.as_ref().is_some_and(|transfer| transfer.phase == Phase::Busy) {
        return response(reply, Err(PeerRefusal::Busy));
    }
    if let Err(refusal) = state.raft.check_vote(&offer.vote) {
        return response(reply, Err(refusal));
    }
    // A node that is no member yet hears of a new leader by its offer alone, and what an older one
    // began must not take its place again.
    let newer = state.transfer.as_ref().map(|transfer| transfer.offer.vote);
    if let Some(known) = newer.filter(|newer| newer.term > offer.vote.term) {
        return response(reply, Err(PeerRefusal::StaleVote { known }));
    }
    let digest = offer.digest;
    let path = parts::path(&state.incoming, &digest);
    let incoming = state.incoming.clone();
    let (size_bytes, part) = (offer.size_bytes, path.clone());
    // The same file, offered again after a cut, goes on where it was.
    let before = state.transfer.take().filter(|transfer| transfer.offer.digest == digest);
    let ahead = before.and_then(|transfer| transfer.ahead).filter(BuildAhead::goes_on);
    let is_building = ahead.is_some();
    state.transfer = Some(Transfer { offer, path, received_bytes: 0, phase: Phase::Busy, ahead });
    let store = state.raft.state().clone();
    write_off_the_mailbox(&state.myself, digest, reply, move || {
        let received_bytes = parts::prepare(&incoming, &part, size_bytes)?;
        // The state takes at least as much as its file. What a running build has taken is not free.
        let file_bytes = if size_bytes == DRAFT_SIZE { 0 } else { size_bytes };
        let state_bytes = if is_building { 0 } else { file_bytes };
        let needed_bytes = file_bytes.saturating_sub(received_bytes).saturating_add(state_bytes);
        make_space(&store, &part, needed_bytes).map(|()| received_bytes)
    });
}

/// Makes sure that `bytes` more fit beside `part`. If they do not, nothing of the transfer stays.
fn make_space(store: &StateStore, part: &Path, bytes: u64) -> std::io::Result<()> {
    if store.make_space(bytes).is_ok() {
        return Ok(());
    }
    parts::remove_others(part)?;
    store.make_space(bytes).map_err(|error| {
        remove(part);
        let reason = match error {
            StorageError::DiskFull { source, .. } => format!("the snapshot does not fit: {source}"),
            error => error.to_string(),
        };
        std::io::Error::other(reason)
    })
}

fn on_chunk(state: &mut Receiver, chunk: SnapshotChunk, reply: Reply<SnapshotProgress>) {
    let transfer = match ready(state, &chunk.digest) {
        Ok(transfer) => transfer,
        Err(refusal) => return response(reply, Err(refusal)),
    };
    if chunk.offset_bytes != transfer.received_bytes {
        // A piece sent again, or one lost: say where to go on.
        let progress = SnapshotProgress { offset_bytes: transfer.received_bytes };
        return response(reply, Ok(progress));
    }
    let end = chunk.offset_bytes.saturating_add(chunk.bytes.len() as u64);
    if chunk.bytes.is_empty() || end > transfer.offer.size_bytes {
        return response(reply, Err(invalid("a piece lies outside the offered file")));
    }
    if crc32fast::hash(&chunk.bytes) != chunk.checksum {
        return response(reply, Err(invalid("a piece does not match its checksum; send it again")));
    }
    transfer.phase = Phase::Busy;
    let path = transfer.path.clone();
    state.metrics.snapshot_received(chunk.bytes.len() as u64);
    let store = state.raft.state().clone();
    write_off_the_mailbox(&state.myself, chunk.digest, reply, move || {
        make_space(&store, &path, chunk.bytes.len() as u64)?;
        parts::write(&path, chunk.offset_bytes, &chunk.bytes)
    });
}

fn on_written(
    state: &mut Receiver,
    digest: [u8; 32],
    outcome: Result<u64, PeerRefusal>,
    reply: Reply<SnapshotProgress>,
) {
    let Some(transfer) = state.transfer.as_mut().filter(|it| it.offer.digest == digest) else {
        return response(reply, Err(PeerRefusal::NoSuchTransfer));
    };
    match outcome {
        Ok(received_bytes) => {
            transfer.received_bytes = received_bytes;
            transfer.phase = Phase::Receiving;
            let (raft, tasks, stall_max) = (&state.raft, state.myself.tasks(), state.stall_max);
            let begin =
                || BuildAhead::begin(raft, tasks, &transfer.offer, &transfer.path, stall_max);
            if transfer.offer.size_bytes != DRAFT_SIZE {
                transfer.ahead.get_or_insert_with(begin).reached(received_bytes);
            }
            response(reply, Ok(SnapshotProgress { offset_bytes: received_bytes }));
        }
        Err(refusal) => {
            state.transfer = None;
            // The sender tries again twice a second.
            if state.refused.replace(digest) != Some(digest) {
                tracing::error!(
                    %refusal,
                    "refused a snapshot; add disk space here, or delete keys and compact"
                );
            }
            response(reply, Err(refusal));
        }
    }
}

/// Ends the transfer of a draft. The offer of the finished snapshot then resumes with its pieces.
fn on_rename(state: &mut Receiver, request: SnapshotRename, reply: Reply<()>) {
    let draft = match ready(state, &request.draft) {
        Ok(transfer) if transfer.offer.size_bytes == DRAFT_SIZE => transfer.path.clone(),
        Ok(_) => return response(reply, Err(invalid("only a draft can be renamed"))),
        Err(refusal) => return response(reply, Err(refusal)),
    };
    state.transfer = None;
    // On the mailbox, so that no other offer comes between.
    let renamed = in_place(|| fs::rename(draft, parts::path(&state.incoming, &request.digest)));
    response(reply, renamed.map_err(unwritable));
}

fn on_install(state: &mut Receiver, digest: [u8; 32], reply: Reply<Vote>) {
    let raft = state.raft.clone();
    let transfer = match ready(state, &digest) {
        Ok(transfer) => transfer,
        Err(refusal) => return response(reply, Err(refusal)),
    };
    if transfer.received_bytes != transfer.offer.size_bytes {
        return response(reply, Err(invalid("the file is not complete")));
    }
    transfer.phase = Phase::Busy;
    let (path, offer) = (transfer.path.clone(), transfer.offer.clone());
    let ahead = transfer.ahead.take();
    let incoming = state.incoming.clone();
    state.myself.run("apply", async move {
        if let Some(ahead) = ahead {
            ahead.built().await;
        }
        let installed = verify_and_install(&raft, path, &offer).await;
        // What was built is of no use, unless it has become the state.
        raft.state().discard_prepared(digest).await;
        match &installed {
            // Before the next offer is taken: what another source has begun is of no use now.
            Ok(_) => {
                if let Err(error) = remove_parts(incoming).await {
                    tracing::warn!(%error, "cannot remove an earlier partial snapshot");
                }
            }
            Err(refusal) => tracing::warn!(%refusal, "a received snapshot was not installed"),
        }
        ApplyMessage::Installed(digest, installed, reply)
    });
}

async fn verify_and_install(
    raft: &RaftSnapshots,
    path: PathBuf,
    offer: &SnapshotOffer,
) -> Result<Vote, PeerRefusal> {
    let part = path.clone();
    let file = match blocking(move || SnapshotFile::open(&part)).await {
        Ok(file) if file.digest() == offer.digest => file,
        // Its pieces passed their checksums, so the sender's file is bad: start anew.
        Ok(_) => return refuse_file(path, "the file is not the one that was offered").await,
        Err(error) => return refuse_file(path, &error.to_string()).await,
    };
    if file.header().last_log_id != offer.last_log_id {
        return refuse_file(path, "the file holds another entry of the log than was offered").await;
    }
    raft.install(offer.vote, file).await.inspect_err(|refusal| {
        if matches!(refusal, PeerRefusal::Invalid { .. } | PeerRefusal::Storage { .. }) {
            remove(&path);
        }
    })
}

async fn refuse_file<T>(path: PathBuf, reason: &str) -> Result<T, PeerRefusal> {
    remove(&path);
    Err(invalid(reason))
}

/// Removes a file of no use. One that stays is replaced by the next offer of its name.
fn remove(path: &Path) {
    if let Err(error) = fs::remove_file(path) {
        tracing::warn!(path = %path.display(), %error, "cannot remove a bad snapshot");
    }
}

async fn remove_parts(incoming: PathBuf) -> Result<(), PeerRefusal> {
    blocking(move || parts::remove_all(&incoming)).await.map_err(unwritable)
}

fn unwritable(error: std::io::Error) -> PeerRefusal {
    PeerRefusal::Storage { reason: error.to_string() }
}

fn on_abandon(state: &mut Receiver, reply: Reply<()>) {
    if state.transfer.as_ref().is_some_and(|transfer| transfer.phase == Phase::Busy) {
        return response(reply, Err(PeerRefusal::Busy));
    }
    let ahead = state.transfer.take().and_then(|transfer| transfer.ahead);
    let incoming = state.incoming.clone();
    state.myself.tasks().run_job("discard", async move {
        if let Some(ahead) = ahead {
            ahead.give_up().await;
        }
        response(reply, remove_parts(incoming).await);
    });
}

/// Runs disk work off the mailbox; its outcome comes back as `Written`.
fn write_off_the_mailbox(
    myself: &Myself<ApplyMessage>,
    digest: [u8; 32],
    reply: Reply<SnapshotProgress>,
    work: impl FnOnce() -> std::io::Result<u64> + Send + 'static,
) {
    myself.run(
        "receive",
        blocking(move || ApplyMessage::Written(digest, work().map_err(unwritable), reply)),
    );
}

/// The transfer of this snapshot, when it takes the next step.
fn ready<'a>(state: &'a mut Receiver, digest: &[u8; 32]) -> Result<&'a mut Transfer, PeerRefusal> {
    match state.transfer.as_mut().filter(|transfer| transfer.offer.digest == *digest) {
        None => Err(PeerRefusal::NoSuchTransfer),
        Some(transfer) if transfer.phase == Phase::Busy => Err(PeerRefusal::Busy),
        Some(transfer) => Ok(transfer),
    }
}

fn response<T>(reply: Reply<T>, outcome: Result<T, PeerRefusal>) {
    // A peer that gave up waiting offers the snapshot again.
    let _ = reply.send(outcome);
}

fn invalid(reason: &str) -> PeerRefusal {
    PeerRefusal::Invalid { reason: reason.to_owned() }
}
