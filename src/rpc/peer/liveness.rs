//! Detects connections that are open but dead.
//!
//! Something between the nodes may accept bytes without passing them on, or the other process may
//! be stopped. When a call takes longer than responses usually do, and nothing else arrived on the
//! connection either, the node sends a trivial call. Without a response to that, the connection is
//! retired and the next call opens a new one. Large messages get time to cross a thin link first,
//! because the trivial call would wait behind them.

use crate::budget::{Budget, Reservation};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use tokio::time::Instant;

/// The slowest link that is not mistaken for a dead one, in bytes a millisecond.
const THIN_BYTES_PER_MS: u64 = 100;
/// A smaller message crosses such a link within the usual time limit.
const LARGE_BYTES: usize = 16 * 1_024;

/// The signs of life of one connection, shared by its calls.
#[derive(Debug)]
pub(super) struct Life {
    opened: Instant,
    /// When something was last received, in microseconds after `opened`.
    heard_us: AtomicU64,
    /// Whether a call is already testing the connection. Only one does so at a time.
    asking: AtomicBool,
    retired: AtomicBool,
    /// The size of the large messages that are under way.
    carried_bytes: Budget,
}

impl Life {
    /// Creates the record of a connection that was just opened.
    pub(super) fn new() -> Self {
        Self {
            opened: Instant::now(),
            heard_us: AtomicU64::new(0),
            asking: AtomicBool::new(false),
            retired: AtomicBool::new(false),
            carried_bytes: Budget::default(),
        }
    }

    /// Something came back.
    pub(super) fn heard(&self) {
        let age = u64::try_from(self.opened.elapsed().as_micros()).unwrap_or(u64::MAX);
        self.heard_us.fetch_max(age, Ordering::Relaxed);
    }

    /// Returns whether nothing was received for `time`.
    pub(super) fn is_silent_for(&self, time: Duration) -> bool {
        let heard_at = self.opened + Duration::from_micros(self.heard_us.load(Ordering::Relaxed));
        heard_at.elapsed() >= time
    }

    /// Notes a message of `bytes` until the result is dropped.
    pub(super) fn carry(&self, bytes: usize) -> Reservation {
        self.carried_bytes.reserve(if bytes < LARGE_BYTES { 0 } else { bytes })
    }

    /// Returns how long a thin link needs for the messages that are under way.
    pub(super) fn transfer_time(&self) -> Duration {
        Duration::from_millis(self.carried_bytes.used() as u64 / THIN_BYTES_PER_MS)
    }

    /// Begins a test of the connection, unless one is under way.
    pub(super) fn begin_asking(&self) -> Option<Asking<'_>> {
        (!self.asking.swap(true, Ordering::Relaxed)).then(|| Asking(self))
    }

    /// Ensures that no further call uses this connection.
    pub(super) fn retire(&self) {
        self.retired.store(true, Ordering::Relaxed);
    }

    /// Returns whether the connection was retired.
    pub(super) fn is_retired(&self) -> bool {
        self.retired.load(Ordering::Relaxed)
    }
}

/// A test of a connection. When its caller is dropped, the next one may test.
pub(super) struct Asking<'a>(&'a Life);

impl Asking<'_> {
    /// Records the result.
    pub(super) fn asked(self, lives: bool) {
        if lives { self.0.heard() } else { self.0.retire() }
    }
}

impl Drop for Asking<'_> {
    fn drop(&mut self) {
        self.0.asking.store(false, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn silence_begins_with_what_was_heard_last() {
        let life = Life::new();
        tokio::time::advance(Duration::from_millis(500)).await;
        assert!(life.is_silent_for(Duration::from_millis(500)));
        life.heard();
        assert!(!life.is_silent_for(Duration::from_millis(1)));
        tokio::time::advance(Duration::from_millis(1)).await;
        assert!(life.is_silent_for(Duration::from_millis(1)));
    }

    #[test]
    fn one_asks_at_a_time_and_without_a_sign_of_life_it_is_retired() {
        let life = Life::new();
        drop(life.begin_asking().expect("abandoned"));
        let asking = life.begin_asking().expect("the first");
        assert!(life.begin_asking().is_none());
        asking.asked(true);
        assert!(!life.is_retired());
        life.begin_asking().expect("the next").asked(false);
        assert!(life.is_retired());
    }
}
