//! The metadata of a call.

use std::net::SocketAddr;
use std::time::Duration;

use super::failure::Failure;
use super::stall::ResponseTracker;
use crate::service::Caller;

/// Everything about a call except its message.
#[derive(Clone, Debug)]
pub(super) struct Context {
    /// The authenticated caller, or why authentication failed. Methods that need no user ignore it.
    pub(super) caller: Result<Caller, Failure>,
    /// The client's address.
    pub(super) remote: SocketAddr,
    /// How long one step of the call may take.
    pub(super) within: Duration,
    /// How long a unary call may take in total.
    pub(super) overall: Duration,
    pub(super) responses: ResponseTracker,
    /// Whether the client wants an error instead of waiting while there is no leader.
    pub(super) needs_leader: bool,
    /// Whether the client library resumes an interrupted watch transparently, as Go's does.
    pub(super) resumes_watches: bool,
}

impl Context {
    /// Returns the authenticated caller.
    ///
    /// # Errors
    /// The request has no valid token.
    pub(super) fn caller(&self) -> Result<Caller, Failure> {
        self.caller.clone()
    }
}
