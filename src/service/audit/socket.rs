//! A Unix socket that receives a copy of every line, for a collector on the same machine.

use std::io::{self, Write as _};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use crate::clock::monotonic;

/// The timeout for a write to the collector. Writes to the file wait meanwhile.
const SEND_TIMEOUT: Duration = Duration::from_millis(200);
/// How long to wait after a failure before the collector is tried again.
const PAUSE: Duration = Duration::from_secs(5);

/// A connection to the collector. Errors are not propagated: the file has every line, and the
/// collector can detect missed lines from the hashes.
pub(super) struct AuditSocket {
    path: PathBuf,
    stream: Option<UnixStream>,
    failed_at: Option<Instant>,
}

impl AuditSocket {
    /// Creates the socket, which connects on the first send.
    pub(super) fn new(path: PathBuf) -> Self {
        Self { path, stream: None, failed_at: None }
    }

    /// Sends complete lines, unless the collector failed recently.
    pub(super) fn send(&mut self, lines: &[u8]) {
        if self.failed_at.is_some_and(|at| at.elapsed() < PAUSE) {
            return;
        }
        match self.try_send(lines) {
            Ok(()) => self.failed_at = None,
            Err(error) => {
                self.stream = None;
                let is_first = self.failed_at.replace(monotonic()).is_none();
                if is_first {
                    let path = self.path.display();
                    tracing::warn!(%path, %error, "no reader on the audit socket");
                }
            }
        }
    }

    fn try_send(&mut self, lines: &[u8]) -> io::Result<()> {
        let stream = match &mut self.stream {
            Some(stream) => stream,
            none => {
                let stream = UnixStream::connect(&self.path)?;
                stream.set_write_timeout(Some(SEND_TIMEOUT))?;
                none.insert(stream)
            }
        };
        stream.write_all(lines)
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader};
    use std::os::unix::net::UnixListener;

    use super::*;

    #[test]
    fn a_collector_receives_lines_and_a_slow_one_is_disconnected() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("socket");
        let mut unconnected = AuditSocket::new(path.clone());
        unconnected.send(b"lost\n");
        let listener = UnixListener::bind(&path).unwrap();
        let mut socket = AuditSocket::new(path);
        socket.send(b"one\n");
        socket.send(b"two\n");
        let collector = BufReader::new(listener.accept().unwrap().0);
        let lines: Vec<_> = collector.lines().take(2).map(Result::unwrap).collect();
        assert_eq!(lines, ["one", "two"]);
        // The collector stops reading, so the first send times out and the second is skipped.
        let much = vec![b'x'; 16 * 1_024 * 1_024];
        socket.send(&much);
        socket.send(&much);
        assert!(socket.stream.is_none() && socket.failed_at.is_some());
    }
}
