//! What a call brings along besides its message.

use std::net::SocketAddr;
use std::time::Duration;

use super::failure::Failure;
use crate::service::Caller;

/// See the module.
#[derive(Clone, Debug)]
pub(super) struct Context {
    /// Who asks, or why that is not known. Calls that need nobody do not look.
    pub(super) caller: Result<Caller, Failure>,
    /// Where the call comes from.
    pub(super) remote: SocketAddr,
    /// How long the call may take.
    pub(super) within: Duration,
    /// Whether the client wants an error rather than wait while there is no leader.
    pub(super) needs_leader: bool,
    /// Whether the client resumes an interrupted watch without its program noticing, as Go's does.
    pub(super) resumes_watches: bool,
}

impl Context {
    /// Returns who asks.
    ///
    /// # Errors
    /// The request has no valid token.
    pub(super) fn caller(&self) -> Result<Caller, Failure> {
        self.caller.clone()
    }
}
