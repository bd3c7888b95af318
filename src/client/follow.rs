//! Tracks the leader.
//!
//! Every node accepts every request, and forwards it to the leader if necessary. Sending it to the
//! leader directly saves that hop. A client with several endpoints therefore polls for the leader,
//! and prefers it if it is one of those endpoints. This is only an optimization: correctness does
//! not depend on it, and a client never connects to an address that it was not given.

use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use super::connection::Store;
use super::handle::{Client, Inner};
use crate::entropy;
use crate::types::NodeId;

/// The normal polling interval. Jitter shortens it by up to half.
const POLL_INTERVAL: Duration = Duration::from_secs(10);

/// The polling interval after an endpoint has failed, and while no leader is found.
const POLL_RETRY: Duration = Duration::from_millis(200);

/// The timeout for querying one node for the leader.
const POLL_TIMEOUT: Duration = Duration::from_secs(1);

impl Client {
    /// Starts tracking the leader in the background, until the last clone of the client is dropped.
    #[expect(clippy::disallowed_methods, reason = "a client has no supervisor")]
    pub(super) fn follow(&self) {
        if self.inner.follow_leader && self.inner.pool.len() > 1 {
            let task =
                tokio::spawn(follow(Arc::downgrade(&self.inner), self.inner.pool.failovers()));
            let started = self.inner.leader_tracker.set(task.abort_handle());
            debug_assert!(started.is_ok(), "a client starts following once, when it is built");
        }
    }

    /// Queries the endpoints for the leader and switches to it if it is one of them. Returns
    /// whether it is. A client that follows the leader does this automatically.
    pub async fn find_leader(&self) -> bool {
        self.inner.find_leader().await
    }
}

/// Holds a strong reference only during a poll, so that dropping the client stops this task.
async fn follow(client: Weak<Inner>, failovers: Arc<Notify>) {
    loop {
        let Some(inner) = client.upgrade() else { return };
        let found = inner.find_leader().await;
        drop(inner);
        let jitter = 1.0 - entropy::draw::<f64>() / 2.0;
        if !found {
            sleep(POLL_RETRY.mul_f64(jitter)).await;
        } else if timeout(POLL_INTERVAL.mul_f64(jitter), failovers.notified()).await.is_ok() {
            // Let the requests that saw the failure fail over first.
            sleep(POLL_RETRY.mul_f64(1.0 - jitter)).await;
        }
    }
}

impl Inner {
    async fn find_leader(&self) -> bool {
        let preferred = self.pool.preferred();
        for offset in 0..self.pool.len() {
            let endpoint = (preferred + offset) % self.pool.len();
            if let Some(leader) = self.leader_as_seen_by(endpoint).await {
                return self.move_to(leader).await;
            }
        }
        false
    }

    async fn leader_as_seen_by(&self, endpoint: usize) -> Option<NodeId> {
        let send = |store: Store, context| async move { store.status(context).await };
        self.send_to(endpoint, POLL_TIMEOUT, send).await.ok()?.leader_id
    }

    /// Connects to each endpoint in turn until it finds `leader`, and prefers that endpoint. The
    /// node must confirm that it is the leader, because a minority may still report a leader that
    /// has lost its quorum.
    async fn move_to(&self, leader: NodeId) -> bool {
        // Try the leader's last known endpoint first.
        let seen = self.pool.endpoint_of(leader);
        for endpoint in seen.into_iter().chain(0..self.pool.len()) {
            // An unreachable endpoint must not become the preferred one.
            let connected = timeout(POLL_TIMEOUT, self.pool.connection(endpoint)).await;
            if matches!(&connected, Ok(Ok(connection)) if connection.node_id() == leader) {
                let leads = self.leader_as_seen_by(endpoint).await == Some(leader);
                if leads {
                    self.pool.prefer(endpoint);
                }
                return leads;
            }
        }
        false
    }
}
