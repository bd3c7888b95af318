//! Reading a snapshot of the whole store, for a backup.

use std::time::Duration;

use super::call::{Call, Request};
use super::connection::Store;
use super::error::Error;
use super::handle::Client;
use crate::rpc::api::{SnapshotOpenRequest, SnapshotOpened, SnapshotPiece, SnapshotReadRequest};
use crate::types::member_health::ForeignBackups;

/// Reads snapshots of the whole store; made by [`Client::snapshot`].
///
/// A node writes a snapshot to a file and gives it piece by piece: [`open`](Self::open) until it is
/// ready, then [`read`](Self::read) from offset 0 to its size.
#[derive(Clone, Debug)]
pub struct Snapshot {
    pub(super) client: Client,
}

/// Asks for a snapshot to read; made by [`Snapshot::open`].
pub type OpenSnapshot = Call<SnapshotOpenRequest>;

/// Reads a piece of a snapshot; made by [`Snapshot::read`].
pub type ReadSnapshot = Call<SnapshotReadRequest>;

impl Snapshot {
    /// Asks for a snapshot that holds everything acknowledged until now. While the node is still
    /// writing it, the response names an index: ask again, [`holding`](OpenSnapshot::holding) it.
    pub fn open(&self) -> OpenSnapshot {
        Call::new(&self.client, SnapshotOpenRequest::default())
    }

    /// Reads the piece at `offset_bytes` of the opened snapshot with this digest; an empty one is
    /// the end. The caller checks the piece's checksum.
    pub fn read(&self, digest: [u8; 32], offset_bytes: u64) -> ReadSnapshot {
        Call::new(&self.client, SnapshotReadRequest { digest, offset_bytes })
    }

    /// Returns the first endpoint's scheduled backups that its store does not descend from. A node
    /// that does not read command format 4 closes the connection.
    #[doc(hidden)]
    pub async fn foreign_backups(&self) -> Result<Option<ForeignBackups>, Error> {
        let inner = &self.client.inner;
        let ask = |store: Store, context| async move { store.foreign_backups(context).await };
        inner.ask(0, inner.timeout, ask).await
    }
}

impl OpenSnapshot {
    /// Prefers the snapshot with this digest, whose reading was begun. Another is opened when the
    /// node no longer has it.
    pub fn resume(mut self, digest: [u8; 32]) -> Self {
        self.request.resume = Some(digest);
        self
    }

    /// Asks for a snapshot that holds the log's entry `index`, instead of everything acknowledged.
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
