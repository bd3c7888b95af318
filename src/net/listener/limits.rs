//! The connection limits and timeouts of a listener.

use std::time::Duration;

/// The limits that apply to a connection before its protocol starts.
#[derive(Clone, Copy, Debug)]
pub struct ConnectionLimits {
    /// Maximum number of authenticated connections.
    pub connections_max: usize,
    /// How long the setup of a connection may take: TLS, and the handshake of the protocol if it
    /// has one.
    pub setup_timeout: Duration,
    /// How long sent bytes may stay unacknowledged. `None` uses the system's limit.
    pub unacknowledged_max: Option<Duration>,
    /// How long an idle client may be unreachable. `None` is half a minute.
    pub unreachable_max: Option<Duration>,
    /// Whether one program may open thousands of connections at once, as Kubernetes does. It then
    /// gets most of the slots, and new connections wait while earlier ones are being admitted.
    pub expects_bursts: bool,
}
