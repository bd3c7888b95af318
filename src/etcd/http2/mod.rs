//! Workarounds for options that h2 lacks, applied to the raw bytes of a connection.
//!
//! h2 resets a request whose `:authority` is not a valid URI authority, but gRPC clients send lists
//! of endpoints, socket paths and whole URLs there. Such a value is replaced before h2 sees it. h2
//! also resets malformed requests without notifying hyper, so protocol errors are detected in its
//! output.

mod authority;
mod frames;
pub(super) mod parts;
#[cfg(test)]
mod tests;

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf as _, Bytes};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

pub(super) use frames::Incoming;
use frames::Outgoing;

/// A connection that calls `F` with the code of each protocol error. HTTP/1 passes unchanged.
pub(super) struct Http2Filter<S, F> {
    stream: S,
    incoming: Incoming,
    /// Filtered bytes that were not read yet.
    unread: Bytes,
    outgoing: Outgoing,
    on_error: F,
}

impl<S, F> Http2Filter<S, F> {
    pub(super) fn new(stream: S, on_error: F) -> Self {
        let (incoming, outgoing) = (Incoming::default(), Outgoing::default());
        Self { stream, incoming, unread: Bytes::new(), outgoing, on_error }
    }
}

impl<S: AsyncRead + Unpin, F: Unpin> AsyncRead for Http2Filter<S, F> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let start = buffer.filled().len();
        while self.unread.is_empty() {
            ready!(Pin::new(&mut self.stream).poll_read(context, buffer))?;
            let Some(filtered) = self.incoming.filter(&buffer.filled()[start..]) else {
                return Poll::Ready(Ok(()));
            };
            self.unread = filtered.into();
            buffer.set_filled(start);
        }
        let length = buffer.remaining().min(self.unread.remaining());
        buffer.put_slice(&self.unread.split_to(length));
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin, F: Fn(u32) + Unpin> AsyncWrite for Http2Filter<S, F> {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        let written = ready!(Pin::new(&mut this.stream).poll_write(context, bytes))?;
        if this.incoming.is_http2() {
            this.outgoing.scan(&bytes[..written], &this.on_error);
        }
        Poll::Ready(Ok(written))
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
