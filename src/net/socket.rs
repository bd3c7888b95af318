//! TCP sockets, and the options that every connection has. The simulation replaces this file.

use std::io;
use std::time::Duration;

use socket2::{SockRef, TcpKeepalive};
#[cfg(feature = "server")]
pub(crate) use tokio::net::TcpListener;
pub(crate) use tokio::net::{TcpStream, lookup_host};

/// An idle TCP connection is probed after this long...
pub const KEEPALIVE_IDLE: Duration = Duration::from_secs(15);

/// ...and then this often...
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(5);

/// ...and given up after this many probes without an answer.
const KEEPALIVE_PROBES: u32 = 3;

/// Sets the options of a connection.
///
/// - No delay: the program gathers its writes itself, and a response must not wait for the next
///   one.
/// - Keepalive: it detects that the other end has vanished (a lost machine, a cut network), also on
///   an idle connection. tokio cannot set it, socket2 can.
/// - User timeout: keepalive does not run while sent bytes are unacknowledged, and retransmissions
///   become rare. `unacknowledged_max` ends such a connection on Linux; none = the limit of the
///   system, about a quarter of an hour.
pub fn configure(stream: &TcpStream, unacknowledged_max: Option<Duration>) -> io::Result<()> {
    #[cfg(target_os = "linux")]
    SockRef::from(stream).set_tcp_user_timeout(unacknowledged_max)?;
    #[cfg(not(target_os = "linux"))]
    let _ = unacknowledged_max;
    stream.set_nodelay(true)?;
    let keepalive = TcpKeepalive::new().with_time(KEEPALIVE_IDLE).with_interval(KEEPALIVE_INTERVAL);
    #[cfg(any(target_os = "linux", target_os = "macos", target_os = "freebsd", windows))]
    let keepalive = keepalive.with_retries(KEEPALIVE_PROBES);
    SockRef::from(stream).set_tcp_keepalive(&keepalive)
}

/// Sets the length of a listener's queue.
#[cfg(feature = "server")]
pub(crate) fn set_backlog(listener: &TcpListener, connections: i32) -> io::Result<()> {
    SockRef::from(listener).listen(connections)
}

/// Listens on every IPv4 and IPv6 address, whatever the system's default is.
#[cfg(feature = "server")]
pub(crate) fn bind_dual_stack(port: u16) -> io::Result<TcpListener> {
    let socket = tokio::net::TcpSocket::new_v6()?;
    SockRef::from(&socket).set_only_v6(false)?;
    socket.set_reuseaddr(true)?;
    socket.bind((std::net::Ipv6Addr::UNSPECIFIED, port).into())?;
    socket.listen(128)
}

/// Gives a Unix socket the type of all connections. Reading, writing, peeking and shutting down are
/// the same system calls; it has no TCP options and no IP address.
#[cfg(unix)]
pub(crate) fn from_unix(stream: tokio::net::UnixStream) -> io::Result<TcpStream> {
    TcpStream::from_std(std::os::fd::OwnedFd::from(stream.into_std()?).into())
}
