//! Counts dropped log lines. Standard error belongs to the process, so all of its nodes report the
//! same count.

use std::sync::atomic::{AtomicU64, Ordering};

static DROPPED: AtomicU64 = AtomicU64::new(0);

/// Counts a log line that could not be written.
pub fn count_dropped_log_line() {
    DROPPED.fetch_add(1, Ordering::Relaxed);
}

pub(super) fn dropped_log_lines() -> u64 {
    DROPPED.load(Ordering::Relaxed)
}
