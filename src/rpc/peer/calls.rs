//! The calls that a node makes on a peer.
//!
//! Every call has a time limit that covers connecting, waiting for its turn, and the response. The
//! result distinguishes three cases: the call was certainly not executed, its outcome is unknown,
//! or the peer responded. A call ends before its time limit when its connection appears to be dead
//! (see `life`).

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use postcard::experimental::serialized_size;
use tarpc::client::RpcError;
use tarpc::context::Context;
use tokio::time::Instant;

use super::lane_link::LaneLink;
use super::messages::{
    AppendRequest, AppendResponse, AppliedWrite, ForwardedWrite, HashReport, PeerClient,
    PeerRefusal, SnapshotChunk, SnapshotOffer, SnapshotProgress, SnapshotRename,
    TransferLeaderRequest, VoteRequest, VoteResponse,
};
use super::seed::{SeedReport, SeedRequest, SnapshotStatus};
use crate::clock::monotonic;
use crate::rpc::api::{SnapshotOpenRequest, SnapshotOpened, SnapshotPiece, SnapshotReadRequest};
use crate::rpc::transport::is_refused;
use crate::rpc::transport::limits::SNAPSHOT_CHUNK_BYTES_MAX;
use crate::types::member_health::NodeHealth;
use crate::types::{
    ClusterRequest, ClusterResponse, LogId, NodeId, NodeStatus, RateSample, RequestError, Vote,
};

/// How long a busy peer may take for a response that it has in memory.
const RESPONSE_TIME_MAX: Duration = Duration::from_millis(400);

/// Why a call on a peer failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PeerCallError {
    /// The call was never sent, so it was certainly not executed.
    #[error("the peer cannot be reached: {reason}")]
    Unreachable {
        /// Why.
        reason: String,
    },
    /// The call was sent, and it is unknown whether it was executed.
    #[error("the peer did not answer: {reason}")]
    Lost {
        /// Why.
        reason: String,
    },
    /// The peer refused the call.
    #[error(transparent)]
    Refused(#[from] PeerRefusal),
    /// The peer responded with the error of a request.
    #[error(transparent)]
    Request(#[from] RequestError),
}

/// One lane to one peer. Clones share the connection.
#[derive(Clone)]
pub struct PeerConnection {
    pub(super) link: Arc<LaneLink>,
}

impl PeerConnection {
    pub(super) fn new(link: Arc<LaneLink>) -> Self {
        Self { link }
    }

    /// Appends entries to the peer's log; without entries, sends a heartbeat.
    pub async fn append(
        &self,
        request: AppendRequest,
        timeout: Duration,
    ) -> Result<AppendResponse, PeerCallError> {
        if !request.entries.is_empty() {
            let observer = &self.link.dialer().observer;
            observer.entries_sent(self.link.target, request.entries.len());
        }
        let bytes = serialized_size(&request).unwrap_or(0);
        let send = |peer: PeerClient, context| async move { peer.append(context, request).await };
        let started = Instant::now();
        let result = self.call_carrying("append", bytes, timeout, send).await;
        match &result {
            // The call was not sent, so it says nothing about the connection.
            Err(PeerCallError::Unreachable { .. }) => {}
            Err(PeerCallError::Lost { .. }) => self.link.round_trip().missed(),
            _ => self.link.round_trip().answered(started.elapsed(), monotonic()),
        }
        result
    }

    /// Returns whether the peer's operating system reports that nobody listens at its addresses,
    /// which means that its process has ended. Returns false when there is no reply.
    pub async fn is_refused(&self, wait: Duration) -> bool {
        let tried = self.link.addresses.iter().map(|address| is_refused(address, wait));
        join_all(tried).await.into_iter().all(|refused| refused)
    }

    /// Returns the time limit for a call that the peer answers from memory.
    pub fn quick_limit(&self) -> Duration {
        self.round_trip_max() + RESPONSE_TIME_MAX
    }

    /// Returns the longest supported round trip.
    pub fn round_trip_max(&self) -> Duration {
        self.link.dialer().round_trip_max
    }

    /// Returns how long to wait for the response to an append on this lane. The limit follows the
    /// round trip.
    pub fn append_limit(&self) -> Duration {
        self.link.round_trip().limit()
    }

    /// Returns the round trip to the peer, measured by the appends on this lane; none before the
    /// first response.
    pub fn distance(&self) -> Option<Duration> {
        self.link.round_trip().distance()
    }

    /// Returns how soon the peer should answer on this lane, for sorting: whether it is silent, and its
    /// distance.
    pub fn expected(&self) -> (bool, Duration) {
        self.link.round_trip().expected()
    }

    /// Notes that the peer is silent, until it answers an append.
    pub fn note_silent(&self) {
        self.link.round_trip().silent();
    }

    /// Counts a snapshot that consensus is about to send to the peer.
    pub fn note_consensus_snapshot(&self) {
        self.link.dialer().observer.consensus_snapshot_sent(self.link.target);
    }

    /// Counts that the peer has less of the log than it had acknowledged.
    pub fn note_lost_entries(&self) {
        self.link.dialer().observer.lost_entries(self.link.target);
    }

    /// Asks for a vote.
    pub async fn vote(
        &self,
        request: VoteRequest,
        timeout: Duration,
    ) -> Result<VoteResponse, PeerCallError> {
        let send = |peer: PeerClient, context| async move { peer.vote(context, request).await };
        self.call("vote", timeout, send).await
    }

    /// Asks whether the peer would grant a vote.
    pub async fn pre_vote(
        &self,
        request: VoteRequest,
        timeout: Duration,
    ) -> Result<VoteResponse, PeerCallError> {
        let send = |peer: PeerClient, context| async move { peer.pre_vote(context, request).await };
        self.call("pre_vote", timeout, send).await
    }

    /// Asks a voter to start an election at once.
    pub async fn transfer_leader(
        &self,
        request: TransferLeaderRequest,
        timeout: Duration,
    ) -> Result<bool, PeerCallError> {
        let send =
            |peer: PeerClient, context| async move { peer.transfer_leader(context, request).await };
        self.call("transfer_leader", timeout, send).await
    }

    /// Proposes a write to the leader.
    pub async fn propose(
        &self,
        write: ForwardedWrite,
        timeout: Duration,
    ) -> Result<AppliedWrite, PeerCallError> {
        let bytes = serialized_size(&write).unwrap_or(0);
        let send = |peer: PeerClient, context| async move { peer.propose(context, write).await };
        self.call_carrying("propose", bytes, timeout, send).await
    }

    /// Asks the leader what must be applied before a linearizable read.
    pub async fn read_index(&self, timeout: Duration) -> Result<Option<LogId>, PeerCallError> {
        let send = |peer: PeerClient, context| async move { peer.read_index(context).await };
        self.call("read_index", timeout, send).await
    }

    /// Asks how the peer voted last.
    pub async fn last_vote(&self, timeout: Duration) -> Result<Option<Vote>, PeerCallError> {
        let send = |peer: PeerClient, context| async move { peer.last_vote(context).await };
        self.call("last_vote", timeout, send).await
    }

    /// Offers a snapshot.
    pub async fn snapshot_offer(
        &self,
        offer: SnapshotOffer,
        timeout: Duration,
    ) -> Result<SnapshotProgress, PeerCallError> {
        let send =
            |peer: PeerClient, context| async move { peer.snapshot_offer(context, offer).await };
        self.call("snapshot_offer", timeout, send).await
    }

    /// Sends a piece of an offered snapshot.
    pub async fn snapshot_chunk(
        &self,
        chunk: SnapshotChunk,
        timeout: Duration,
    ) -> Result<SnapshotProgress, PeerCallError> {
        let bytes = chunk.bytes.len();
        let send =
            |peer: PeerClient, context| async move { peer.snapshot_chunk(context, chunk).await };
        self.call_carrying("snapshot_chunk", bytes, timeout, send).await
    }

    /// Reports that every piece was sent.
    pub async fn snapshot_install(
        &self,
        digest: [u8; 32],
        timeout: Duration,
    ) -> Result<Vote, PeerCallError> {
        let send =
            |peer: PeerClient, context| async move { peer.snapshot_install(context, digest).await };
        self.call("snapshot_install", timeout, send).await
    }

    /// Returns which snapshots the peer has.
    pub async fn snapshot_status(
        &self,
        timeout: Duration,
    ) -> Result<SnapshotStatus, PeerCallError> {
        let send = |peer: PeerClient, context| async move { peer.snapshot_status(context).await };
        self.call("snapshot_status", timeout, send).await
    }

    /// Asks the peer to send a snapshot to another node, or how far that has got.
    pub async fn seed(
        &self,
        request: SeedRequest,
        timeout: Duration,
    ) -> Result<SeedReport, PeerCallError> {
        let send = |peer: PeerClient, context| async move { peer.seed(context, request).await };
        self.call("seed", timeout, send).await
    }

    /// Reports that no snapshot will be sent.
    pub async fn snapshot_abandon(&self, timeout: Duration) -> Result<(), PeerCallError> {
        let send = |peer: PeerClient, context| async move { peer.snapshot_abandon(context).await };
        self.call("snapshot_abandon", timeout, send).await
    }

    /// Sends a request about the membership to the leader.
    pub async fn cluster(
        &self,
        request: ClusterRequest,
        timeout: Duration,
    ) -> Result<ClusterResponse, PeerCallError> {
        let send = |peer: PeerClient, context| async move { peer.cluster(context, request).await };
        self.call("cluster", timeout, send).await
    }

    /// Asks the peer to check whether it still belongs to the cluster.
    pub async fn check_standing(&self, timeout: Duration) -> Result<(), PeerCallError> {
        let send = |peer: PeerClient, context| async move { peer.check_standing(context).await };
        self.call("check_standing", timeout, send).await
    }

    /// Returns whether the peer has ever been part of a cluster.
    pub async fn is_founded(&self, timeout: Duration) -> Result<bool, PeerCallError> {
        let send = |peer: PeerClient, context| async move { peer.is_founded(context).await };
        self.call("is_founded", timeout, send).await
    }

    /// Opens a snapshot of the state that the peer has applied.
    pub async fn snapshot_open(
        &self,
        request: SnapshotOpenRequest,
        timeout: Duration,
    ) -> Result<SnapshotOpened, PeerCallError> {
        let send =
            |peer: PeerClient, context| async move { peer.snapshot_open(context, request).await };
        self.call("snapshot_open", timeout, send).await
    }

    /// Reads a piece of an open snapshot.
    pub async fn snapshot_read(
        &self,
        request: SnapshotReadRequest,
        timeout: Duration,
    ) -> Result<SnapshotPiece, PeerCallError> {
        let send =
            |peer: PeerClient, context| async move { peer.snapshot_read(context, request).await };
        self.call_carrying("snapshot_read", SNAPSHOT_CHUNK_BYTES_MAX, timeout, send).await
    }

    /// Returns the hash of the peer's state after a log entry.
    pub async fn state_hash(
        &self,
        index: u64,
        timeout: Duration,
    ) -> Result<HashReport, PeerCallError> {
        let send = |peer: PeerClient, context| async move { peer.state_hash(context, index).await };
        self.call("state_hash", timeout, send).await
    }

    /// Tells the peer that its state after a log entry differs from the majority's.
    pub async fn state_differs(&self, index: u64, timeout: Duration) -> Result<(), PeerCallError> {
        let send =
            |peer: PeerClient, context| async move { peer.state_differs(context, index).await };
        self.call("state_differs", timeout, send).await
    }

    /// Returns whether the peer knows a node as a member, or as one that joins.
    pub async fn knows(&self, node_id: NodeId, timeout: Duration) -> Result<bool, PeerCallError> {
        let send = |peer: PeerClient, context| async move { peer.knows(context, node_id).await };
        self.call("knows", timeout, send).await
    }

    /// Returns the status of the peer.
    pub async fn status(&self, timeout: Duration) -> Result<NodeStatus, PeerCallError> {
        let send = |peer: PeerClient, context| async move { peer.status(context).await };
        self.call("status", timeout, send).await
    }

    /// Returns what the peer did for clients in the last hour.
    pub async fn rates(&self, timeout: Duration) -> Result<Vec<RateSample>, PeerCallError> {
        let send = |peer: PeerClient, context| async move { peer.rates(context).await };
        self.call("rates", timeout, send).await
    }

    /// Names the snapshot that a draft has become. Release 9167f3d closes the connection at this call.
    pub(crate) async fn snapshot_rename(
        &self,
        request: SnapshotRename,
        timeout: Duration,
    ) -> Result<(), PeerCallError> {
        let send =
            |peer: PeerClient, context| async move { peer.snapshot_rename(context, request).await };
        self.call("snapshot_rename", timeout, send).await
    }

    /// Returns the peer's report. Release 9167f3d closes the connection at this call.
    pub async fn health(&self, timeout: Duration) -> Result<NodeHealth, PeerCallError> {
        let send = |peer: PeerClient, context| async move { peer.health(context).await };
        self.call("health", timeout, send).await
    }

    async fn call<T, E, Sent>(
        &self,
        method: &'static str,
        timeout: Duration,
        send: impl FnOnce(PeerClient, Context) -> Sent,
    ) -> Result<T, PeerCallError>
    where
        Sent: Future<Output = Result<Result<T, E>, RpcError>>,
        PeerCallError: From<E>,
    {
        self.call_carrying(method, 0, timeout, send).await
    }

    /// Makes a call whose request or response has about `bytes`.
    async fn call_carrying<T, E, Sent>(
        &self,
        method: &'static str,
        bytes: usize,
        timeout: Duration,
        send: impl FnOnce(PeerClient, Context) -> Sent,
    ) -> Result<T, PeerCallError>
    where
        Sent: Future<Output = Result<Result<T, E>, RpcError>>,
        PeerCallError: From<E>,
    {
        let started = Instant::now();
        let result = self.exchange(bytes, started + timeout, send).await;
        let (target, lane) = (self.link.target, self.link.lane);
        let observer = &self.link.dialer().observer;
        match &result {
            Err(PeerCallError::Unreachable { .. } | PeerCallError::Lost { .. }) => {
                observer.failed(target, lane, method);
            }
            _ => observer.answered(target, lane, method, started.elapsed()),
        }
        result
    }
}
