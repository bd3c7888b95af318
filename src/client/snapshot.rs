//! Reading a snapshot of the whole store, for a backup.

use std::time::Duration;

use super::call::{Call, Request};
use super::connection::Store;
use super::error::Error;
use super::handle::Client;
use crate::rpc::api::{SnapshotOpenRequest, SnapshotOpened, SnapshotPiece, SnapshotReadRequest};
use crate::types::member_health::ForeignBackups;
use crate::types::snapshot_stream::{StreamHead, StreamPiece, StreamRead};

/// Reads snapshots of the whole store. Returned by [`Client::snapshot`].
///
/// The node writes a snapshot to a file and serves it in chunks. Call [`open`](Self::open) until it
/// is ready, then [`read`](Self::read) from offset 0 up to its size.
#[derive(Clone, Debug)]
pub struct Snapshot {
    pub(super) client: Client,
}

/// Opens a snapshot for reading. Returned by [`Snapshot::open`].
pub type OpenSnapshot = Call<SnapshotOpenRequest>;

/// Reads a chunk of a snapshot. Returned by [`Snapshot::read`].
pub type ReadSnapshot = Call<SnapshotReadRequest>;

impl Snapshot {
    /// Requests a snapshot that includes every write acknowledged so far. While the node is still
    /// writing it, the response contains a log index: retry with that index in
    /// [`holding`](OpenSnapshot::holding).
    pub fn open(&self) -> OpenSnapshot {
        Call::new(&self.client, SnapshotOpenRequest::default())
    }

    /// Reads the chunk at `offset_bytes` of the open snapshot with this digest. An empty chunk
    /// marks the end. The caller must verify each chunk's checksum.
    pub fn read(&self, digest: [u8; 32], offset_bytes: u64) -> ReadSnapshot {
        Call::new(&self.client, SnapshotReadRequest { digest, offset_bytes })
    }

    /// Like [`open`](Self::open), but without a file on the node. Returns `None` if a file is
    /// needed. Requires command format 4.
    #[doc(hidden)]
    pub async fn open_stream(&self) -> Result<Option<StreamHead>, Error> {
        let open = |store: Store, context| async move { store.stream_open(context).await };
        self.client.inner.read(self.client.inner.timeout, open).await
    }

    /// Reads a piece of an open stream.
    #[doc(hidden)]
    pub async fn read_stream(&self, request: &StreamRead) -> Result<StreamPiece, Error> {
        let read = |store: Store, context| async move {
            store.stream_read(context, request.clone()).await
        };
        self.client.inner.read(self.client.inner.timeout, read).await
    }

    /// Returns the first endpoint's scheduled backups that its store does not descend from. A node
    /// that does not read command format 4 closes the connection.
    #[doc(hidden)]
    pub async fn foreign_backups(&self) -> Result<Option<ForeignBackups>, Error> {
        let inner = &self.client.inner;
        let send = |store: Store, context| async move { store.foreign_backups(context).await };
        inner.send_to(0, inner.timeout, send).await
    }
}

impl OpenSnapshot {
    /// Resumes the download of the snapshot with this digest. If the node no longer has it, another
    /// snapshot is opened.
    pub fn resume(mut self, digest: [u8; 32]) -> Self {
        self.request.resume = Some(digest);
        self
    }

    /// Requests a snapshot that includes the log entry `index`, instead of all acknowledged writes.
    pub fn holding(mut self, index: u64) -> Self {
        self.request.least_index = Some(index);
        self
    }
}

impl Request for SnapshotOpenRequest {
    type Response = SnapshotOpened;

    async fn send(self, client: &Client, timeout: Duration) -> Result<SnapshotOpened, Error> {
        let open = |store: Store, context| async move { store.snapshot_open(context, self).await };
        client.inner.read(timeout, open).await
    }
}

impl Request for SnapshotReadRequest {
    type Response = SnapshotPiece;

    async fn send(self, client: &Client, timeout: Duration) -> Result<SnapshotPiece, Error> {
        let read = |store: Store, context| async move { store.snapshot_read(context, self).await };
        client.inner.read(timeout, read).await
    }
}
