//! What is written here: pairs in batches, under the leases that they have in etcd.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use tokio::time::Instant;

use super::live::Etcd;
use crate::cli::failure::CommandError;
use crate::client::{Client, Error, Failure, Step, Txn};
use crate::types::import::KeyChange;
use crate::types::limits::{LEASES_RENEWED_AT_ONCE_MAX, TXN_OPERATIONS_MAX};
use crate::types::{OperationError, PutRequest, TxnOperation};

/// A batch is sent when it has so many bytes.
const BATCH_BYTES: usize = 256 * 1_024;

/// Batches in flight at one time.
const BATCHES_MAX: usize = 16;

/// How often a lease is renewed in its time to live.
const RENEWALS: u32 = 4;

/// See the module.
pub(super) struct Target {
    pub(super) client: Client,
    batch: Vec<TxnOperation>,
    batch_bytes: usize,
    in_flight: FuturesUnordered<BoxFuture<'static, Result<u64, Error>>>,
    written: u64,
    /// Whether each lease of a pair was there when it was looked up.
    known_leases: HashMap<i64, bool>,
    /// The shortest time to live of them.
    ttl_min: Duration,
    renewed: Instant,
}

impl Target {
    pub(super) fn new(client: Client) -> Self {
        Self {
            client,
            batch: Vec::new(),
            batch_bytes: 0,
            in_flight: FuturesUnordered::new(),
            written: 0,
            known_leases: HashMap::new(),
            ttl_min: Duration::MAX,
            renewed: Instant::now(),
        }
    }

    /// Returns how many changes were written.
    pub(super) fn written(&self) -> u64 {
        self.written
    }

    /// Returns how many leases were granted.
    pub(super) fn leases(&self) -> u64 {
        self.known_leases.values().filter(|is_there| **is_there).count() as u64
    }

    /// Grants a lease as it is in etcd, if it was not. Returns false when it has ended there: then its
    /// keys are gone too, and are not copied.
    pub(super) async fn has_lease(
        &mut self,
        etcd: &mut Etcd,
        id: i64,
    ) -> Result<bool, CommandError> {
        if id == 0 {
            return Ok(true);
        }
        if let Some(is_there) = self.known_leases.get(&id) {
            return Ok(*is_there);
        }
        let ttl = etcd.granted_ttl(id).await?.map(|ttl| Duration::from_secs(ttl.unsigned_abs()));
        self.grant(id, ttl).await?;
        Ok(ttl.is_some())
    }

    /// Grants a lease for its whole time, since its clients go on renewing it. None = it has ended.
    pub(super) async fn grant(&mut self, id: i64, ttl: Option<Duration>) -> Result<(), Error> {
        if let Some(ttl) = ttl {
            match self.client.leases().grant(ttl).id(id).await {
                Ok(_) => {}
                // An earlier import granted it.
                Err(Error::Failed(Failure::Operation(OperationError::LeaseExists { .. }))) => {
                    self.client.leases().keep_alive([id]).await?;
                }
                Err(error) => return Err(error),
            }
            self.ttl_min = self.ttl_min.min(ttl);
        }
        self.known_leases.insert(id, ttl.is_some());
        Ok(())
    }

    /// Keeps the leases alive while nobody else renews them here.
    pub(super) async fn renew_when_due(&mut self) -> Result<(), Error> {
        if self.renewed.elapsed() < self.ttl_min / RENEWALS {
            return Ok(());
        }
        self.renewed = Instant::now();
        let ids: Vec<_> = self.known_leases.iter().filter(|(_, is_there)| **is_there).collect();
        for ids in ids.chunks(LEASES_RENEWED_AT_ONCE_MAX) {
            self.client.leases().keep_alive(ids.iter().map(|(id, _)| **id)).await?;
        }
        Ok(())
    }

    /// Forgets the leases that are not among `ids`. Nobody renews them, so they end by themselves.
    pub(super) fn keep_leases(&mut self, ids: &HashSet<i64>) {
        self.known_leases.retain(|id, _| ids.contains(id));
    }

    /// Writes a pair, sooner or later. No two pairs with one key may be written before
    /// [`flush`](Self::flush).
    pub(super) async fn put(&mut self, pair: KeyChange) -> Result<(), Error> {
        let KeyChange { key, value, lease, .. } = pair;
        let bytes = key.len() + value.len();
        let put = TxnOperation::Put(PutRequest { key, value, lease, ..PutRequest::default() });
        self.add(put, bytes).await
    }

    /// Deletes a key, under the same condition.
    pub(super) async fn delete(&mut self, key: bytes::Bytes) -> Result<(), Error> {
        let bytes = key.len();
        self.add(Step::delete(key), bytes).await
    }

    async fn add(&mut self, operation: TxnOperation, bytes: usize) -> Result<(), Error> {
        let is_full = self.batch.len() >= TXN_OPERATIONS_MAX;
        if is_full || !self.batch.is_empty() && self.batch_bytes + bytes > BATCH_BYTES {
            self.send().await?;
        }
        self.batch.push(operation);
        self.batch_bytes += bytes;
        Ok(())
    }

    async fn send(&mut self) -> Result<(), Error> {
        while self.in_flight.len() >= BATCHES_MAX {
            self.wait().await?;
        }
        self.batch_bytes = 0;
        let batch = std::mem::take(&mut self.batch);
        let operations = batch.len() as u64;
        let sent = self.client.txn(Txn::new().then(batch));
        self.in_flight.push(Box::pin(async move { sent.await.map(|_| operations) }));
        Ok(())
    }

    async fn wait(&mut self) -> Result<(), Error> {
        if let Some(written) = self.in_flight.next().await {
            self.written += written?;
        }
        Ok(())
    }

    /// Waits for the writes in flight, whatever becomes of them. Returns how many changes were
    /// written in all.
    pub(super) async fn settle(&mut self) -> u64 {
        while let Some(written) = self.in_flight.next().await {
            self.written += written.unwrap_or(0);
        }
        self.written
    }

    /// Waits until everything is written.
    pub(super) async fn flush(&mut self) -> Result<(), Error> {
        if !self.batch.is_empty() {
            self.send().await?;
        }
        while !self.in_flight.is_empty() {
            self.wait().await?;
        }
        Ok(())
    }
}
