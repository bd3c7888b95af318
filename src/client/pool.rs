//! The endpoints and the connections to them.
//!
//! All requests go to one endpoint, the *preferred* one, over a fixed small number of
//! connections: with many requests in flight on few connections, frames are gathered into few
//! writes. When the preferred endpoint fails, the first request to notice moves the preference on
//! for everybody.
//!
//! Invariants:
//! - One connection is opened at a time for each place, by a task of its own, whoever waits for it: a
//!   caller that stops waiting stops nobody else. A failed endpoint is not tried again until its backoff
//!   passed; whoever asks meanwhile gets the last error.
//! - A connection that is known to be cut is never handed out.
//! - Every connection is to the cluster of the first one. A write that was sent to one cluster
//!   and retried at another would be applied by both.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, RwLock};
use std::time::Duration;

use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use super::connection::Connection;
use super::retry::backoff;
use crate::entropy;
use crate::rpc::transport::rejection::{Rejection, Rejections};
use crate::rpc::transport::{ConnectError, ConnectOptions, HandshakeError, Refusal};
use crate::types::limits::SHARING_MAX;
use crate::types::{ClusterId, NodeId};

/// The wait before an endpoint that could not be reached is tried again; doubles up to
/// [`RECONNECT_MAX`].
const RECONNECT_MIN: Duration = Duration::from_millis(20);

/// The longest such wait.
const RECONNECT_MAX: Duration = Duration::from_secs(1);

/// Every endpoint of a client.
#[derive(Debug)]
pub(super) struct Pool {
    endpoints: Vec<Endpoint>,
    preferred: AtomicUsize,
    /// Told when the preferred endpoint was given up.
    left: Arc<Notify>,
    /// The cluster of the first connection.
    cluster_id: OnceLock<ClusterId>,
    /// The latest replicated time that a connection began with, in milliseconds.
    time_ms: AtomicU64,
    /// The requests under way on all connections.
    under_way: Arc<AtomicUsize>,
    /// How to connect; the cluster is not known yet.
    options: ConnectOptions,
    rejections: Rejections,
}

/// One endpoint.
#[derive(Debug)]
struct Endpoint {
    address: String,
    places: Vec<Place>,
    next_place: AtomicUsize,
    /// The node behind it; 0 = not known.
    node_id: AtomicU64,
}

/// Room for one connection.
#[derive(Debug, Default)]
struct Place {
    connection: RwLock<Option<Arc<Connection>>>,
    opening: Mutex<Opening>,
}

/// How opening a connection went so far.
#[derive(Debug, Default)]
struct Opening {
    /// Closed when the task that opens the connection has ended.
    ended: Option<watch::Receiver<()>>,
    failures: u32,
    not_before: Option<Instant>,
    last_error: String,
}

/// Why there is no connection to an endpoint.
#[derive(Debug)]
pub(super) struct NotOpened {
    pub(super) reason: String,
    /// What the node said, if one answered.
    pub(super) refusal: Option<Refusal>,
}

impl From<ConnectError> for NotOpened {
    fn from(error: ConnectError) -> Self {
        let reason = error.to_string();
        let refusal = match error {
            ConnectError::Handshake { source: HandshakeError::Refused(it), .. } => Some(it),
            _ => None,
        };
        Self { reason, refusal }
    }
}

impl Pool {
    /// No connection yet. `addresses` is not empty.
    pub(super) fn new(addresses: Vec<String>, connections: usize, options: ConnectOptions) -> Self {
        let endpoint = |address| Endpoint {
            address,
            places: (0..connections).map(|_| Place::default()).collect(),
            next_place: AtomicUsize::new(0),
            node_id: AtomicU64::new(0),
        };
        Self {
            endpoints: addresses.into_iter().map(endpoint).collect(),
            preferred: AtomicUsize::new(0),
            left: Arc::new(Notify::new()),
            cluster_id: OnceLock::new(),
            time_ms: AtomicU64::new(0),
            under_way: Arc::new(AtomicUsize::new(0)),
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

    /// The latest replicated time that a connection began with, in milliseconds.
    pub(super) fn time_ms(&self) -> u64 {
        self.time_ms.load(Ordering::Relaxed)
    }

    /// A node told its replicated time.
    pub(super) fn note_time(&self, time_ms: u64) {
        self.time_ms.fetch_max(time_ms, Ordering::Relaxed);
    }

    /// How many endpoints there are.
    pub(super) fn len(&self) -> usize {
        self.endpoints.len()
    }

    /// The endpoint's `HOST:PORT`.
    pub(super) fn address(&self, endpoint: usize) -> &str {
        &self.endpoints[endpoint].address
    }

    /// Where requests go.
    pub(super) fn preferred(&self) -> usize {
        self.preferred.load(Ordering::Relaxed)
    }

    /// Requests go there from now on.
    pub(super) fn prefer(&self, endpoint: usize) {
        self.preferred.store(endpoint, Ordering::Relaxed);
    }

    /// The endpoint failed: where to go instead. The preference moves only if it is still there.
    pub(super) fn leave(&self, endpoint: usize) -> usize {
        let next = (endpoint + 1) % self.endpoints.len();
        let moved =
            self.preferred.compare_exchange(endpoint, next, Ordering::Relaxed, Ordering::Relaxed);
        for place in &self.endpoints[endpoint].places {
            place.drop_what_is_of_no_use();
        }
        self.left.notify_one();
        moved.map_or_else(|preferred| preferred, |_| next)
    }

    /// Told when an endpoint was left.
    pub(super) fn left(&self) -> Arc<Notify> {
        Arc::clone(&self.left)
    }

    /// The endpoint behind which `node` was last seen.
    pub(super) fn endpoint_of(&self, node: NodeId) -> Option<usize> {
        self.endpoints.iter().position(|endpoint| endpoint.node_id.load(Ordering::Relaxed) == node)
    }

    /// A connection to the endpoint: an open one, or a new one. The error says why there is none.
    pub(super) async fn connection(
        self: &Arc<Self>,
        endpoint: usize,
    ) -> Result<Arc<Connection>, String> {
        let Endpoint { places, next_place, .. } = &self.endpoints[endpoint];
        let place = match places.len() {
            1 => 0,
            // What follows each other shares a connection, so that it can share a call.
            places => next_place.fetch_add(1, Ordering::Relaxed) / SHARING_MAX % places,
        };
        match places[place].open_connection() {
            Some(connection) => Ok(connection),
            // Boxed: opening one is rare, and every request would carry room for it.
            None => Box::pin(self.connection_in(endpoint, place)).await,
        }
    }

    /// A connection to the endpoint that nobody else uses.
    pub(super) async fn connect_apart(&self, endpoint: usize) -> Result<Connection, NotOpened> {
        self.open(&self.endpoints[endpoint]).await
    }

    /// Opens every connection to the endpoint.
    pub(super) async fn connect_all(self: &Arc<Self>, endpoint: usize) -> Result<(), String> {
        for place in 0..self.endpoints[endpoint].places.len() {
            self.connection_in(endpoint, place).await?;
        }
        Ok(())
    }

    /// The connection in one place, once it is open.
    #[expect(clippy::disallowed_methods, reason = "a client has no supervisor")]
    async fn connection_in(
        self: &Arc<Self>,
        endpoint: usize,
        place: usize,
    ) -> Result<Arc<Connection>, String> {
        let waited_for = &self.endpoints[endpoint].places[place];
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
                    return Err(opening.last_error.clone());
                }
                None => {
                    let (ends, ended) = watch::channel(());
                    opening.ended = Some(ended.clone());
                    let pool = Arc::clone(self);
                    tokio::spawn(async move {
                        pool.open_in(endpoint, place).await;
                        drop(ends);
                    });
                    ended
                }
            }
        };
        // It only closes.
        let _ = ended.changed().await;
        waited_for.open_connection().ok_or_else(|| waited_for.opening().last_error.clone())
    }

    /// Opens the connection in one place, and notes how that went.
    async fn open_in(&self, endpoint: usize, place: usize) {
        let endpoint = &self.endpoints[endpoint];
        let place = &endpoint.places[place];
        match self.open(endpoint).await {
            Ok(connection) => {
                endpoint.node_id.store(connection.node_id(), Ordering::Relaxed);
                let mut current = place.connection.write().unwrap_or_else(PoisonError::into_inner);
                *current = Some(Arc::new(connection));
                drop(current);
                place.opening().succeeded(&endpoint.address);
            }
            Err(error) => place.opening().failed(error.reason),
        }
    }

    async fn open(&self, endpoint: &Endpoint) -> Result<Connection, NotOpened> {
        let cluster_id = self.cluster_id.get().copied();
        let options = ConnectOptions { cluster_id, ..self.options.clone() };
        let under_way = Arc::clone(&self.under_way);
        let connection = Connection::open(&endpoint.address, &options, under_way)
            .await
            .inspect_err(|error| self.rejections.failed(&endpoint.address, Rejection::of(error)))?;
        self.rejections.accepted(&endpoint.address);
        // Two first connections at once may have been to two clusters.
        let found = connection.cluster_id();
        let expected = *self.cluster_id.get_or_init(|| found);
        if found != expected {
            let reason = format!(
                "{} belongs to cluster {found}, the other endpoints to {expected}; name the endpoints of one cluster",
                endpoint.address
            );
            return Err(NotOpened { reason, refusal: None });
        }
        self.note_time(connection.time_ms());
        Ok(connection)
    }
}

impl Place {
    /// Held for moments only.
    fn opening(&self) -> MutexGuard<'_, Opening> {
        self.opening.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn open_connection(&self) -> Option<Arc<Connection>> {
        let current = self.connection.read().unwrap_or_else(PoisonError::into_inner);
        current.as_ref().filter(|connection| connection.is_open()).cloned()
    }

    /// Gives a silent connection back once the last call on it has ended.
    fn drop_what_is_of_no_use(&self) {
        let mut current = self.connection.write().unwrap_or_else(PoisonError::into_inner);
        current.take_if(|connection| !connection.is_open());
    }
}

impl Opening {
    fn succeeded(&mut self, address: &str) {
        self.failures = 0;
        self.not_before = None;
        // Read by whoever waited, and comes when the connection is gone again.
        self.last_error = format!("{address}: the connection was cut");
    }

    fn failed(&mut self, reason: String) {
        let wait = backoff(RECONNECT_MIN, RECONNECT_MAX, self.failures, entropy::draw());
        self.failures = self.failures.saturating_add(1);
        self.not_before = Some(Instant::now() + wait);
        self.last_error = reason;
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
    async fn a_caller_that_stops_waiting_stops_nobody_else() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("bound").to_string();
        let pool = Arc::new(Pool::new(vec![address], 1, ConnectOptions::default()));
        // It begins to connect, and is neither polled again nor dropped.
        let mut frozen = Box::pin(pool.connection(0));
        assert!(frozen.as_mut().now_or_never().is_none());
        let refuse = async { drop(listener.accept().await.expect("somebody connects")) };
        let (refused, ()) = tokio::join!(pool.connection(0), refuse);
        refused.expect_err("the other side hung up");
    }

    #[test]
    fn only_the_first_to_leave_moves_the_preference() {
        let pool = pool(3);
        assert_eq!(pool.leave(0), 1);
        assert_eq!(pool.leave(0), 1, "a second report about the same endpoint");
        assert_eq!(pool.preferred(), 1);
        assert_eq!(pool.leave(1), 2);
        assert_eq!(pool.leave(2), 0);
    }

    #[tokio::test]
    async fn an_unreachable_endpoint_is_not_tried_again_at_once() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
        let address = listener.local_addr().expect("bound").to_string();
        drop(listener);
        let pool = Arc::new(Pool::new(vec![address], 1, ConnectOptions::default()));
        let first = pool.connection(0).await.expect_err("nobody listens");
        let failures = pool.endpoints[0].places[0].opening().failures;
        let second = pool.connection(0).await.expect_err("still nobody");
        assert_eq!((first, failures), (second, 1));
        assert_eq!(pool.endpoints[0].places[0].opening().failures, 1);
    }
}
