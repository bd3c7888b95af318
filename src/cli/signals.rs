//! The termination signals of a command.

use std::io;

use signal_hook::consts::SIGINT;
#[cfg(unix)]
use signal_hook::consts::{SIGHUP, SIGTERM};

/// A listener for SIGINT, SIGTERM and SIGHUP. No signal is missed after it has been created.
pub(super) struct Signals {
    #[cfg(unix)]
    streams: Vec<(i32, tokio::signal::unix::Signal)>,
}

#[cfg(unix)]
impl Signals {
    pub(super) fn listen() -> io::Result<Self> {
        // A handler would undo `nohup`, for this process and its children.
        let numbers = [SIGINT, SIGTERM].into_iter().chain(hangup_is_fatal().then_some(SIGHUP));
        let listen = |number: i32| Ok((number, tokio::signal::unix::signal(number.into())?));
        Ok(Self { streams: numbers.map(listen).collect::<io::Result<_>>()? })
    }

    /// Waits for a signal, and returns its number.
    pub(super) async fn next(&mut self) -> i32 {
        std::future::poll_fn(|context| {
            let arrived = self.streams.iter_mut().find_map(|(number, stream)| {
                stream.poll_recv(context).is_ready().then_some(*number)
            });
            arrived.map_or(std::task::Poll::Pending, std::task::Poll::Ready)
        })
        .await
    }
}

#[cfg(not(unix))]
impl Signals {
    pub(super) fn listen() -> io::Result<Self> {
        Ok(Self {})
    }

    /// Waits for a signal, and returns its number.
    pub(super) async fn next(&mut self) -> i32 {
        if tokio::signal::ctrl_c().await.is_err() {
            std::future::pending::<()>().await;
        }
        SIGINT
    }
}

/// Terminates this process by the signal's default action, so that the shell sees which signal
/// killed it.
pub(super) fn terminate_by(signal: i32) {
    // It fails only for an unknown signal; the caller then exits with an error.
    let _ = signal_hook::low_level::emulate_default_handler(signal);
}

/// Whether SIGHUP is known not to be ignored.
#[cfg(unix)]
fn hangup_is_fatal() -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let ignored = ignored.and_then(|mask| u128::from_str_radix(mask.trim(), 16).ok());
    ignored.is_some_and(|mask| mask & (1 << (SIGHUP - 1)) == 0)
}
