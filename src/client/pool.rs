//! The endpoints and the connections to them.
//!
//! All requests go to one endpoint, the *preferred* one, over a small fixed number of connections.
//! With many requests in flight on few connections, frames are coalesced into few writes. When the
//! preferred endpoint fails, the first request to notice fails over for the whole client.
//!
//! Invariants:
//! - Each slot opens one connection at a time, in a separate task, so a caller that stops waiting
//!   does not block the others.
//! - A failed endpoint is not tried again until its backoff has elapsed. Until then, callers get
//!   the last error.
//! - A connection that is known to be closed is never returned.
//! - All connections go to the same cluster as the first one. A write that was sent to one cluster
//!   and retried at another would be applied by both.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, RwLock};
use std::time::Duration;

use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use super::connection::Connection;
use super::retry::backoff;
use crate::entropy;
use crate::rpc::transport::rejection::Rejections;
use crate::rpc::transport::{ConnectError, ConnectOptions, HandshakeError, HandshakeRefusal};
use crate::types::limits::SHARING_MAX;
use crate::types::{ClusterId, NodeId};

/// The initial backoff for an unreachable endpoint. It doubles up to [`RECONNECT_MAX`].
const RECONNECT_MIN: Duration = Duration::from_millis(20);

/// The maximum backoff.
const RECONNECT_MAX: Duration = Duration::from_secs(1);

/// Every endpoint of a client.
#[derive(Debug)]
pub(super) struct Pool {
    endpoints: Vec<Endpoint>,
    preferred: AtomicUsize,
    /// Notified when a request fails over from an endpoint.
    failovers: Arc<Notify>,
    /// The cluster of the first connection.
    cluster_id: OnceLock<ClusterId>,
    /// The latest replicated time that a node has reported, in milliseconds.
    time_ms: AtomicU64,
    /// The number of requests in flight on all connections.
    in_flight: Arc<AtomicUsize>,
    /// The connection options, without the cluster ID, which is learned later.
    options: ConnectOptions,
    rejections: Rejections,
}

/// One endpoint.
#[derive(Debug)]
struct Endpoint {
    address: String,
    slots: Vec<Slot>,
    next_slot: AtomicUsize,
    /// The ID of the node at this endpoint, or 0 if it is unknown.
    node_id: AtomicU64,
}

/// A slot for one connection.
#[derive(Debug, Default)]
struct Slot {
    connection: RwLock<Option<Arc<Connection>>>,
    opening: Mutex<Opening>,
}

/// The state of the attempts to open a slot's connection.
#[derive(Debug, Default)]
struct Opening {
    /// Closed when the task that opens the connection has finished.
    ended: Option<watch::Receiver<()>>,
    failures: u32,
    not_before: Option<Instant>,
    /// `None` after a success.
    last_error: Option<NotOpened>,
}

/// Why there is no connection to an endpoint.
#[derive(Clone, Debug, thiserror::Error)]
pub(super) enum NotOpened {
    #[error(transparent)]
    Connect(Arc<ConnectError>),
    #[error(
        "{address} belongs to cluster {found}, the other endpoints to {expected}; specify \
         endpoints of a single cluster"
    )]
    OtherCluster { address: String, found: ClusterId, expected: ClusterId },
    #[error("{address}: the connection was closed")]
    Closed { address: String },
}

impl NotOpened {
    /// Returns the node's reason, if it refused the handshake.
    pub(super) fn refusal(&self) -> Option<HandshakeRefusal> {
        let Self::Connect(error) = self else { return None };
        match &**error {
            ConnectError::Handshake { source: HandshakeError::Refused(it), .. } => Some(it.clone()),
            _ => None,
        }
    }
}

impl From<ConnectError> for NotOpened {
    fn from(error: ConnectError) -> Self {
        Self::Connect(Arc::new(error))
    }
}

impl Pool {
    /// Creates a pool without connections. `addresses` must not be empty.
    pub(super) fn new(addresses: Vec<String>, connections: usize, options: ConnectOptions) -> Self {
        let endpoint = |address| Endpoint {
            address,
            slots: (0..connections).map(|_| Slot::default()).collect(),
            next_slot: AtomicUsize::new(0),
            node_id: AtomicU64::new(0),
        };
        Self {
            endpoints: addresses.into_iter().map(endpoint).collect(),
            preferred: AtomicUsize::new(0),
            failovers: Arc::new(Notify::new()),
            cluster_id: OnceLock::new(),
            time_ms: AtomicU64::new(0),
            in_flight: Arc::new(AtomicUsize::new(0)),
            options,
            rejections: Rejections::default(),
        }
    }

    /// Sets where rejected handshakes are reported.
    pub(super) fn reporting_to(self, rejections: Rejections) -> Self {
        Self { rejections, ..self }
    }

    /// Records that the node at an endpoint has refused a request, and so has accepted the client.
    pub(super) fn note_refusal(&self, endpoint: usize) {
        self.rejections.accepted(self.address(endpoint));
    }

    /// Returns the latest replicated time that a node has reported, in milliseconds.
    pub(super) fn time_ms(&self) -> u64 {
        self.time_ms.load(Ordering::Relaxed)
    }

    /// Records a replicated time that a node has reported.
    pub(super) fn note_time(&self, time_ms: u64) {
        self.time_ms.fetch_max(time_ms, Ordering::Relaxed);
    }

    /// Returns the number of endpoints.
    pub(super) fn len(&self) -> usize {
        self.endpoints.len()
    }

    /// Returns the endpoint's `HOST:PORT`.
    pub(super) fn address(&self, endpoint: usize) -> &str {
        &self.endpoints[endpoint].address
    }

    /// Returns the endpoint to which requests are sent.
    pub(super) fn preferred(&self) -> usize {
        self.preferred.load(Ordering::Relaxed)
    }

    /// Sends future requests to `endpoint`.
    pub(super) fn prefer(&self, endpoint: usize) {
        self.preferred.store(endpoint, Ordering::Relaxed);
    }

    /// Reports that `endpoint` has failed, and returns the endpoint to use instead. The preference
    /// changes only if `endpoint` is still the preferred one.
    pub(super) fn fail_over(&self, endpoint: usize) -> usize {
        let next = (endpoint + 1) % self.endpoints.len();
        let moved =
            self.preferred.compare_exchange(endpoint, next, Ordering::Relaxed, Ordering::Relaxed);
        for slot in &self.endpoints[endpoint].slots {
            slot.remove_if_closed();
        }
        self.failovers.notify_one();
        moved.map_or_else(|preferred| preferred, |_| next)
    }

    /// Returns the signal that is notified on each failover.
    pub(super) fn failovers(&self) -> Arc<Notify> {
        Arc::clone(&self.failovers)
    }

    /// Returns the endpoint at which `node` was last seen.
    pub(super) fn endpoint_of(&self, node: NodeId) -> Option<usize> {
        self.endpoints.iter().position(|endpoint| endpoint.node_id.load(Ordering::Relaxed) == node)
    }

    /// Returns an open connection to the endpoint, and connects if necessary.
    pub(super) async fn connection(
        self: &Arc<Self>,
        endpoint: usize,
    ) -> Result<Arc<Connection>, NotOpened> {
        let Endpoint { slots, next_slot, .. } = &self.endpoints[endpoint];
        let slot = match slots.len() {
            1 => 0,
            // Consecutive requests use the same connection, so that they can be batched.
            slots => next_slot.fetch_add(1, Ordering::Relaxed) / SHARING_MAX % slots,
        };
        match slots[slot].open_connection() {
            Some(connection) => Ok(connection),
            // Boxed, because this future is rarely needed and would enlarge that of every request.
            None => Box::pin(self.connection_in(endpoint, slot)).await,
        }
    }

    /// Opens a dedicated connection to the endpoint, outside the pool.
    pub(super) async fn connect_dedicated(&self, endpoint: usize) -> Result<Connection, NotOpened> {
        self.open(&self.endpoints[endpoint]).await
    }

    /// Opens every connection to the endpoint.
    pub(super) async fn connect_all(self: &Arc<Self>, endpoint: usize) -> Result<(), NotOpened> {
        for slot in 0..self.endpoints[endpoint].slots.len() {
            self.connection_in(endpoint, slot).await?;
        }
        Ok(())
    }

    /// Returns the connection of one slot, and waits for it to open if necessary.
    #[expect(clippy::disallowed_methods, reason = "a client has no supervisor")]
    async fn connection_in(
        self: &Arc<Self>,
        endpoint: usize,
        slot: usize,
    ) -> Result<Arc<Connection>, NotOpened> {
        let waited_for = &self.endpoints[endpoint].slots[slot];
        let mut ended = {
            let mut opening = waited_for.opening();
            if let Some(connection) = waited_for.open_connection() {
                return Ok(connection);
            }
            match opening.ended.clone().filter(|ended| ended.has_changed().is_ok()) {
                Some(ended) => ended,
                None if opening
                    .not_before
                    .is_some_and(|not_before| Instant::now() < not_before) =>
                {
                    return Err(opening.error(self.address(endpoint)));
                }
                None => {
                    let (ends, ended) = watch::channel(());
                    opening.ended = Some(ended.clone());
                    let pool = Arc::clone(self);
                    tokio::spawn(async move {
                        pool.open_in(endpoint, slot).await;
                        drop(ends);
                    });
                    ended
                }
            }
        };
        // The channel carries no values. It closes when the task has finished.
        let _ = ended.changed().await;
        waited_for
            .open_connection()
            .ok_or_else(|| waited_for.opening().error(self.address(endpoint)))
    }

    /// Opens the connection of one slot, and records the outcome.
    async fn open_in(&self, endpoint: usize, slot: usize) {
        let endpoint = &self.endpoints[endpoint];
        let slot = &endpoint.slots[slot];
        match self.open(endpoint).await {
            Ok(connection) => {
                endpoint.node_id.store(connection.node_id(), Ordering::Relaxed);
                let mut current = slot.connection.write().unwrap_or_else(PoisonError::into_inner);
                *current = Some(Arc::new(connection));
                drop(current);
                slot.opening().succeeded();
            }
            Err(error) => slot.opening().failed(error),
        }
    }

    async fn open(&self, endpoint: &Endpoint) -> Result<Connection, NotOpened> {
        let cluster_id = self.cluster_id.get().copied();
        let options = ConnectOptions { cluster_id, ..self.options.clone() };
        let in_flight = Arc::clone(&self.in_flight);
        let connection = Connection::open(&endpoint.address, &options, in_flight)
            .await
            .inspect_err(|error| self.rejections.failed(&endpoint.address, error))?;
        self.rejections.accepted(&endpoint.address);
        // Two concurrent first connections may have reached different clusters.
        let found = connection.cluster_id();
        let expected = *self.cluster_id.get_or_init(|| found);
        if found != expected {
            let address = endpoint.address.clone();
            return Err(NotOpened::OtherCluster { address, found, expected });
        }
        self.note_time(connection.time_ms());
        Ok(connection)
    }
}

impl Slot {
    /// This lock is only held briefly.
    fn opening(&self) -> MutexGuard<'_, Opening> {
        self.opening.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn open_connection(&self) -> Option<Arc<Connection>> {
        let current = self.connection.read().unwrap_or_else(PoisonError::into_inner);
        current.as_ref().filter(|connection| connection.is_open()).cloned()
    }

    /// Removes a dead connection. It is freed when its last call has finished.
    fn remove_if_closed(&self) {
        let mut current = self.connection.write().unwrap_or_else(PoisonError::into_inner);
        current.take_if(|connection| !connection.is_open());
    }
}

impl Opening {
    fn succeeded(&mut self) {
        self.failures = 0;
        self.not_before = None;
        self.last_error = None;
    }

    /// Returns why there is no connection. One may have closed again before its waiter got it.
    fn error(&self, address: &str) -> NotOpened {
        self.last_error.clone().unwrap_or_else(|| NotOpened::Closed { address: address.to_owned() })
    }

    fn failed(&mut self, error: NotOpened) {
        let wait = backoff(RECONNECT_MIN, RECONNECT_MAX, self.failures, entropy::draw());
        self.failures = self.failures.saturating_add(1);
        self.not_before = Some(Instant::now() + wait);
        self.last_error = Some(error);
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    fn pool(endpoints: usize) -> Pool {
        let addresses = (1..=endpoints).map(|port| format!("127.0.0.1:{port}")).collect();
        Pool::new(addresses, 1, ConnectOptions::default())
    }

    #[tokio::test]
    async fn a_stalled_caller_does_not_block_others_from_connecting() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("bound").to_string();
        let pool = Arc::new(Pool::new(vec![address], 1, ConnectOptions::default()));
        // This caller starts to connect, and is then neither polled nor dropped.
        let mut frozen = Box::pin(pool.connection(0));
        assert!(frozen.as_mut().now_or_never().is_none());
        let refuse = async { drop(listener.accept().await.expect("a connection")) };
        let (refused, ()) = tokio::join!(pool.connection(0), refuse);
        refused.expect_err("the other side hung up");
    }

    #[test]
    fn only_the_first_failover_changes_the_preferred_endpoint() {
        let pool = pool(3);
        assert_eq!(pool.fail_over(0), 1);
        assert_eq!(pool.fail_over(0), 1, "a second report about the same endpoint");
        assert_eq!(pool.preferred(), 1);
        assert_eq!(pool.fail_over(1), 2);
        assert_eq!(pool.fail_over(2), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn an_unreachable_endpoint_is_not_tried_again_at_once() {
        crate::wait::pace_clock();
        let address = crate::ports::free_address().to_string();
        let pool = Arc::new(Pool::new(vec![address], 1, ConnectOptions::default()));
        let first = pool.connection(0).await.expect_err("nobody listens");
        let failures = pool.endpoints[0].slots[0].opening().failures;
        let second = pool.connection(0).await.expect_err("still nobody");
        assert_eq!((first.to_string(), failures), (second.to_string(), 1));
        assert_eq!(pool.endpoints[0].slots[0].opening().failures, 1);
    }
}
