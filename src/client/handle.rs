//! The client's handle, and what its clones share.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::task::AbortHandle;

use super::pool::Pool;
use super::scope::Scope;
use super::session::Sessions;
use super::watch::shared::Watches;
use crate::types::limits::RETRY_WINDOW_MS;

/// A client of a cluster. Cheap to clone; the connections close when the last clone is dropped.
#[derive(Clone, Debug)]
pub struct Client {
    pub(super) inner: Arc<Inner>,
    pub(super) scope: Scope,
}

/// What the clones of a client share.
#[derive(Debug)]
pub(super) struct Inner {
    pub(super) pool: Arc<Pool>,
    pub(super) sessions: Sessions,
    /// For writes that may take long: the others would wait until the oldest of them has ended.
    pub(super) long_sessions: Sessions,
    pub(super) watches: Watches,
    /// How long a request may take that does not say it itself.
    pub(super) timeout: Duration,
    pub(super) attempt_timeout: Duration,
    pub(super) follow_leader: bool,
    /// The task that follows the leader.
    pub(super) follower: OnceLock<AbortHandle>,
}

impl Drop for Inner {
    fn drop(&mut self) {
        if let Some(follower) = self.follower.get() {
            follower.abort();
        }
    }
}

/// The timeout of a request that asked for `own`. Beyond the window, retries are not recognised.
pub(super) fn request_timeout(default: Duration, own: Option<Duration>) -> Duration {
    own.unwrap_or(default).min(Duration::from_millis(RETRY_WINDOW_MS))
}
