//! The sockets of `tests/simulation`, in place of `socket.rs`. They have no options and no DNS.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

pub(crate) use turmoil_net::shim::tokio::net::{TcpListener, TcpStream};

/// Has no effect here.
pub const KEEPALIVE_IDLE: Duration = Duration::ZERO;

/// Has no effect here.
pub fn configure(_: &TcpStream, _unacknowledged_max: Option<Duration>) -> io::Result<()> {
    Ok(())
}

pub(crate) fn set_unreachable_max(_: &TcpStream, _max: Duration) -> io::Result<()> {
    Ok(())
}

#[cfg(feature = "etcd")]
pub(crate) fn limit_unsent(_: &TcpStream, _bytes: u32) {}

pub(crate) fn set_backlog(_: &TcpListener, _connections: i32) -> io::Result<()> {
    Ok(())
}

pub(crate) async fn lookup_host(address: &str) -> io::Result<[SocketAddr; 1]> {
    Ok([address.parse().map_err(io::Error::other)?])
}

pub(crate) fn bind_dual_stack(_port: u16) -> io::Result<TcpListener> {
    Err(io::ErrorKind::Unsupported.into())
}

pub(crate) fn from_unix(_: tokio::net::UnixStream) -> io::Result<TcpStream> {
    Err(io::ErrorKind::Unsupported.into())
}
