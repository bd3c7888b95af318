//! The only door to the machine's clocks.
//!
//! Nothing that decides what is in the store reads a clock: leases and sessions run on the
//! leader's replicated time, which is carried in log entries. What is left is deadlines, timings
//! for metrics, and dates for people.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// The monotonic clock: for deadlines and durations.
#[expect(clippy::disallowed_methods, reason = "this is the door")]
pub fn monotonic() -> Instant {
    Instant::now()
}

/// Time since 1970 by the wall clock: for log lines and file names, never for a decision.
#[expect(clippy::disallowed_methods, reason = "this is the door")]
pub fn wall() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}

/// Time since the machine booted, to 10 ms (`CLOCK_BOOTTIME`). Unlike [`monotonic`] it counts a
/// suspend. None on other systems than Linux, and without `/proc`.
pub(crate) fn since_boot() -> Option<Duration> {
    #[cfg(all(target_os = "linux", not(simulation)))]
    {
        use std::fs::File;
        use std::os::unix::fs::FileExt as _;
        use std::sync::OnceLock;

        // The system call would cost a client three more crates, or `unsafe`.
        static UPTIME: OnceLock<Option<File>> = OnceLock::new();
        let uptime = UPTIME.get_or_init(|| File::open("/proc/uptime").ok()).as_ref()?;
        let mut text = [0; 64];
        let length = uptime.read_at(&mut text, 0).ok()?;
        let seconds = str::from_utf8(&text[..length]).ok()?.split(' ').next()?;
        Duration::try_from_secs_f64(seconds.parse().ok()?).ok()
    }
    #[cfg(any(not(target_os = "linux"), simulation))]
    None
}
