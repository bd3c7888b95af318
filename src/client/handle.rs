//! The client handle, and the state that its clones share.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::task::AbortHandle;

use super::pool::Pool;
use super::scope::Scope;
use super::session::Sessions;
use super::watch::handle::Watches;
use crate::types::limits::RETRY_WINDOW_MS;

/// A client of a cluster. Cheap to clone; the connections close when the last clone is dropped.
#[derive(Clone, Debug)]
pub struct Client {
    pub(super) inner: Arc<Inner>,
    /// The key prefix to which this clone is restricted; empty if it sees every key.
    pub(super) scope: Scope,
}

/// The state that the clones of a client share.
#[derive(Debug)]
pub(super) struct Inner {
    pub(super) pool: Arc<Pool>,
    pub(super) sessions: Sessions,
    /// Separate sessions for slow writes. A session allows only a limited number of writes after
    /// its oldest unanswered one, so a slow write in a shared session would block the others.
    pub(super) long_sessions: Sessions,
    pub(super) watches: Watches,
    /// The default request timeout.
    pub(super) timeout: Duration,
    pub(super) attempt_timeout: Duration,
    /// Whether to prefer the leader's endpoint, which saves a forwarding hop.
    pub(super) follow_leader: bool,
    /// The task that polls for the current leader.
    pub(super) leader_tracker: OnceLock<AbortHandle>,
}

impl Drop for Inner {
    fn drop(&mut self) {
        if let Some(leader_tracker) = self.leader_tracker.get() {
            leader_tracker.abort();
        }
    }
}

/// Returns a request's effective timeout. It is capped at the retry window, beyond which retries
/// are not deduplicated.
pub(super) fn request_timeout(default: Duration, own: Option<Duration>) -> Duration {
    own.unwrap_or(default).min(Duration::from_millis(RETRY_WINDOW_MS))
}
