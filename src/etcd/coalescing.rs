//! Coalesces the writes of a connection until they are flushed.
//!
//! h2 copies short frames into its own buffer and writes them together. On a connection that
//! supports vectored writes, however, it treats a frame of 256 bytes as long. Each response then
//! costs a system call and wakes the client. This wrapper therefore reports no support for vectored
//! writes, and buffers whatever does not fit into h2's buffer.
//!
//! Many requests wait for the same event, such as a quorum's acknowledgement or a disk sync. Their
//! responses become ready together, each in its own task, and the first one triggers a write. A
//! flush therefore yields to the other ready tasks first, so that one system call sends all their
//! responses.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, BufWriter, ReadBuf};

/// The size of the buffer. Longer writes bypass it.
const BUFFER_BYTES: usize = 16 * 1_024;

/// A buffered stream that yields once before each flush.
pub(super) struct CoalescingStream<S> {
    inner: BufWriter<S>,
    /// Whether the pending flush has already yielded to other tasks.
    has_yielded: bool,
}

impl<S: AsyncWrite> CoalescingStream<S> {
    pub(super) fn new(stream: S) -> Self {
        Self { inner: BufWriter::with_capacity(BUFFER_BYTES, stream), has_yielded: false }
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncRead for CoalescingStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_read(context, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for CoalescingStream<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.inner).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if !self.has_yielded && !self.inner.buffer().is_empty() {
            self.has_yielded = true;
            // A task that wakes itself runs again after all that are ready now.
            context.waker().wake_by_ref();
            return Poll::Pending;
        }
        ready!(Pin::new(&mut self.inner).poll_flush(context))?;
        self.has_yielded = false;
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(context)
    }

    fn is_write_vectored(&self) -> bool {
        false
    }
}
