//! How many bytes one append to a follower may carry: about what its link takes in a second.
//!
//! Without it, a large append on a thin link is late every time, and the follower never gets an entry.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

/// The smallest window. One entry always goes, whatever its size.
const BYTES_MIN: usize = 32 * 1_024;
/// What a thin link takes in a second. A large entry gets that much time before the link is known.
const THIN_BYTES: usize = 160 * 1_024;
/// From this size on, the window is no limit.
const BYTES_OPEN: usize = 8 * 1_024 * 1_024;
/// An append that is answered sooner widens the window, and one that takes four times as long narrows it.
const QUICK: Duration = Duration::from_millis(500);

/// The window of one follower.
#[derive(Debug)]
pub(super) struct Window(AtomicUsize);

impl Default for Window {
    fn default() -> Self {
        Self(AtomicUsize::new(BYTES_OPEN))
    }
}

impl Window {
    pub(super) fn is_open(&self) -> bool {
        self.0.load(Relaxed) >= BYTES_OPEN
    }

    /// Returns how many of the entries with these sizes go into one append, and their bytes.
    pub(super) fn fit(&self, sizes: impl Iterator<Item = usize>) -> (usize, usize) {
        let (window, mut count, mut bytes) = (self.0.load(Relaxed), 0, 0);
        for size in sizes {
            if count > 0 && bytes + size > window {
                break;
            }
            (count, bytes) = (count + 1, bytes + size);
        }
        (count, bytes)
    }

    /// Returns how much longer to wait for an append whose largest entry has `bytes`. An entry cannot be
    /// split, so giving up early would only send it again.
    pub(super) fn extra_time(&self, bytes: usize) -> Duration {
        Duration::from_secs((bytes / self.0.load(Relaxed).min(THIN_BYTES)) as u64)
    }

    /// An append of `bytes` was answered after `took`. A small one shows little: a fast response may
    /// widen the window only slowly, and a late one is the disk's.
    pub(super) fn answered(&self, bytes: usize, took: Duration) {
        let window = self.0.load(Relaxed);
        if took < QUICK && window < BYTES_OPEN {
            self.0.store((window + bytes.max(window / 64)).min(BYTES_OPEN), Relaxed);
        } else if took > QUICK * 4 && bytes > 2 * BYTES_MIN {
            self.0.fetch_min(bytes / 2, Relaxed);
        }
    }

    /// An append of `bytes` was not answered in time.
    pub(super) fn lost(&self, bytes: usize) {
        if bytes > 2 * BYTES_MIN {
            self.0.fetch_min((bytes / 8).max(BYTES_MIN), Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Sends entries of 10 kB with a limit of 8 s; returns the bytes of the last append that arrived.
    fn send(window: &Window, bytes_per_second: usize, appends: usize) -> usize {
        let mut arrived = 0;
        for _ in 0..appends {
            let (_, bytes) = window.fit(std::iter::repeat_n(10_000, 400));
            match Duration::from_secs_f64(bytes as f64 / bytes_per_second as f64) {
                took if took > Duration::from_secs(8) => window.lost(bytes),
                took => {
                    window.answered(bytes, took);
                    arrived = bytes;
                }
            }
        }
        arrived
    }

    #[test]
    fn the_window_follows_the_link_down_and_up_again() {
        let window = Window::default();
        assert_eq!([1_000, 1 << 20].map(|bytes| window.extra_time(bytes).as_secs()), [0, 6]);
        assert!((100_000..=800_000).contains(&send(&window, 400_000, 3)));
        assert!((30_000..=80_000).contains(&send(&window, 20_000, 5)));
        assert_eq!(window.fit([1_500_000, 1].into_iter()), (1, 1_500_000));
        assert!(window.extra_time(1_500_000) > Duration::from_secs(20));
        assert_eq!(send(&window, 100_000_000, 12), 4_000_000);
        assert!(window.is_open());
    }
}
