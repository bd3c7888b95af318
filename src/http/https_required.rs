//! The response to a client that sends plain HTTP to an HTTPS port.

use std::io;

use tokio::io::AsyncWriteExt;
use tokio::time::{Instant, timeout_at};

use crate::net::socket::TcpStream;

/// A response in plain HTTP, which such a client understands.
const PLAIN_REFUSED: &[u8] = b"HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain\r\n\
    Content-Length: 56\r\nConnection: close\r\n\r\n\
    this port speaks TLS: use https:// and the cluster's CA\n";

/// Sends the response, and closes the connection when the client has read it, or at `until`.
pub(super) async fn refuse_plain(socket: TcpStream, until: Instant) {
    // A client that has already gone needs no response.
    let _ = timeout_at(until, send_refusal(socket)).await;
}

async fn send_refusal(mut socket: TcpStream) -> io::Result<()> {
    socket.write_all(PLAIN_REFUSED).await?;
    socket.shutdown().await?;
    // Keep reading, so that a connection reset does not overtake the response.
    tokio::io::copy(&mut socket, &mut tokio::io::sink()).await?;
    Ok(())
}
