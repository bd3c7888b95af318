//! A listening socket: TCP or Unix.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::os::unix::fs::FileTypeExt as _;
use std::path::{Path, PathBuf};
use std::{fs, io};

use tokio::net::{UnixListener, UnixStream};

use crate::net::socket::{TcpListener, TcpStream, from_unix};

/// The placeholder address for both ends of a Unix socket, which are on this machine.
pub(super) const UNIX_ADDRESS: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

#[derive(Debug)]
pub(super) enum Bound {
    Tcp(TcpListener),
    Unix(UnixListener, PathBuf),
}

impl Bound {
    /// Binds a Unix socket. It replaces a stale socket file left by a killed process, but no other
    /// file.
    pub(super) async fn unix(path: &Path) -> io::Result<Self> {
        let is_socket = fs::symlink_metadata(path).is_ok_and(|it| it.file_type().is_socket());
        let is_refused = |error: io::Error| error.kind() == io::ErrorKind::ConnectionRefused;
        if is_socket && UnixStream::connect(path).await.is_err_and(is_refused) {
            fs::remove_file(path)?;
        }
        Ok(Self::Unix(UnixListener::bind(path)?, path.to_owned()))
    }

    pub(super) async fn accept(&self) -> io::Result<(TcpStream, SocketAddr)> {
        match self {
            Self::Tcp(listener) => {
                let (socket, mut remote) = listener.accept().await?;
                remote.set_ip(remote.ip().to_canonical());
                Ok((socket, remote))
            }
            Self::Unix(listener, _) => Ok((from_unix(listener.accept().await?.0)?, UNIX_ADDRESS)),
        }
    }
}

impl Drop for Bound {
    fn drop(&mut self) {
        if let Self::Unix(_, path) = self {
            // If this fails, the next start replaces the file.
            let _ = fs::remove_file(path);
        }
    }
}
