//! A stream whose writes must complete in time.
//!
//! hyper limits the time for receiving a head, and the gateway limits the time for a body and for
//! the work. What remains is a client that does not read its response. From the first write that
//! the socket does not accept, the whole response must be sent within the limit, or the connection
//! is closed.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep, sleep_until};

/// A stream that fails if a response is not written within `limit`.
pub(super) struct TimedWrites<S> {
    stream: S,
    limit: Duration,
    /// Runs from the first blocked write until the next successful flush.
    timer: Option<Pin<Box<Sleep>>>,
}

impl<S> TimedWrites<S> {
    pub(super) fn new(stream: S, limit: Duration) -> Self {
        Self { stream, limit, timer: None }
    }

    /// Starts or checks the timer when a write is pending.
    fn timed<T>(&mut self, cx: &mut Context<'_>, poll: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        if poll.is_ready() {
            return poll;
        }
        let deadline = Instant::now() + self.limit;
        let timer = self.timer.get_or_insert_with(|| Box::pin(sleep_until(deadline)));
        ready!(timer.as_mut().poll(cx));
        let reason = "the client did not read the response in time";
        Poll::Ready(Err(io::Error::new(io::ErrorKind::TimedOut, reason)))
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for TimedWrites<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for TimedWrites<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let poll = Pin::new(&mut self.stream).poll_write(cx, bytes);
        self.timed(cx, poll)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let poll = Pin::new(&mut self.stream).poll_write_vectored(cx, slices);
        self.timed(cx, poll)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    /// hyper flushes after it has written everything, so a successful flush means that the response
    /// is out.
    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let poll = Pin::new(&mut self.stream).poll_flush(cx);
        if let Poll::Ready(Ok(())) = poll {
            self.timer = None;
        }
        self.timed(cx, poll)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let poll = Pin::new(&mut self.stream).poll_shutdown(cx);
        self.timed(cx, poll)
    }
}

#[cfg(test)]
#[expect(clippy::disallowed_methods, reason = "tests start their own tasks")]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_slow_reader_is_disconnected() {
        let (ours, mut theirs) = tokio::io::duplex(8);
        let mut timed = TimedWrites::new(ours, Duration::from_secs(1));
        let writing = tokio::spawn(async move { timed.write_all(&[0; 100]).await });
        // A client that reads a byte now and then makes progress, but not fast enough.
        let started = Instant::now();
        while !writing.is_finished() {
            tokio::time::sleep(Duration::from_millis(300)).await;
            let _ = theirs.read_u8().await;
        }
        assert!(started.elapsed() < Duration::from_secs(3));
        let error = writing.await.expect("no panic").expect_err("too slow");
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
    }

    #[tokio::test(start_paused = true)]
    async fn the_time_limit_applies_to_each_response() {
        let (ours, mut theirs) = tokio::io::duplex(8);
        let mut timed = TimedWrites::new(ours, Duration::from_secs(1));
        let reading = tokio::spawn(async move {
            let mut all = Vec::new();
            theirs.read_to_end(&mut all).await.map(|_| all.len())
        });
        for _ in 0..5 {
            timed.write_all(&[0; 100]).await.expect("taken");
            timed.flush().await.expect("out");
            tokio::time::sleep(Duration::from_millis(700)).await;
        }
        drop(timed);
        assert_eq!(reading.await.expect("no panic").expect("read"), 500);
    }
}
