//! Named points at which a test can stop the process in order to kill it.
//!
//! `CHAINFIRE_CRASH_POINT=NAME` stops the first time that execution reaches that point, and
//! `NAME:3` the third time. The thread prints `crash point NAME` to standard output and blocks
//! permanently. The test reads that line and sends SIGKILL, so the disk is left exactly as it was
//! at that point. Names have the form `MODULE.POINT`, as in `log.before_commit`.
//!
//! There are three related variables:
//!
//! - `CHAINFIRE_HOLD_DIR=DIR` blocks at a point for as long as DIR has a file with its name, so
//!   that the test can act on the other nodes meanwhile. `DIR/NAME.reached` is created on arrival.
//! - `CHAINFIRE_DECIDES_OTHERWISE=KEY` makes this member diverge by storing a different value when
//!   KEY is put.
//! - `CHAINFIRE_LONG_DELAYS=1` extends the delay of a spare follower to an hour, so that a test can
//!   see what waits for it.
//!
//! Release builds contain none of this.

use std::time::Duration;

/// Blocks here permanently if the environment selects this crash point. Debug builds only.
#[cfg(debug_assertions)]
pub fn crash_point(name: &'static str) {
    use std::io::Write as _;
    use std::sync::OnceLock;
    use std::sync::atomic::{AtomicU64, Ordering};

    static SELECTED: OnceLock<Option<(String, u64)>> = OnceLock::new();
    static TIMES_REACHED: AtomicU64 = AtomicU64::new(0);

    hold(name);
    let selected = SELECTED.get_or_init(|| parse(&std::env::var(VARIABLE).ok()?));
    let Some((wanted, nth)) = selected else { return };
    if wanted != name || TIMES_REACHED.fetch_add(1, Ordering::SeqCst) + 1 != *nth {
        return;
    }
    let mut output = std::io::stdout().lock();
    let _detected_by_test = writeln!(output, "crash point {name}");
    let _detected_by_test = output.flush();
    drop(output);
    loop {
        std::thread::park();
    }
}

/// Blocks while the hold directory has a file with this name.
#[cfg(debug_assertions)]
fn hold(name: &'static str) {
    use std::path::PathBuf;
    use std::sync::OnceLock;

    const POLL_INTERVAL: Duration = Duration::from_millis(10);
    static DIRECTORY: OnceLock<Option<PathBuf>> = OnceLock::new();

    let directory = DIRECTORY.get_or_init(|| std::env::var_os(HOLD_VARIABLE).map(PathBuf::from));
    let Some(directory) = directory else { return };
    let selected = directory.join(name);
    if !selected.exists() {
        return;
    }
    // The rest of the node keeps running, even with a single worker thread.
    crate::runtime::in_place(|| {
        let reached = directory.join(format!("{name}.reached"));
        let _detected_by_test = std::fs::write(reached, std::process::id().to_string());
        while selected.exists() {
            std::thread::park_timeout(POLL_INTERVAL);
        }
    });
}

/// Does nothing in release builds.
#[cfg(not(debug_assertions))]
#[inline(always)]
pub fn crash_point(_name: &'static str) {}

/// Returns whether this member should diverge by storing a different value under `key`. Debug
/// builds only.
#[cfg(debug_assertions)]
pub fn diverges_on(key: &[u8]) -> bool {
    use std::sync::OnceLock;

    static KEY: OnceLock<Option<String>> = OnceLock::new();

    let wrong = KEY.get_or_init(|| std::env::var(DIVERGE_VARIABLE).ok());
    wrong.as_ref().is_some_and(|wrong| wrong.as_bytes() == key)
}

/// Always false in release builds.
#[cfg(not(debug_assertions))]
#[inline(always)]
pub fn diverges_on(_key: &[u8]) -> bool {
    false
}

/// Returns `delay`, or an hour if long delays are enabled. Debug builds only.
#[cfg(debug_assertions)]
pub fn stretched(delay: Duration) -> Duration {
    std::env::var_os(LONG_DELAYS_VARIABLE).map_or(delay, |_| Duration::from_secs(3_600))
}

/// Returns `delay` unchanged in release builds.
#[cfg(not(debug_assertions))]
#[inline(always)]
pub fn stretched(delay: Duration) -> Duration {
    delay
}

/// The variable that enables long delays.
pub const LONG_DELAYS_VARIABLE: &str = "CHAINFIRE_LONG_DELAYS";

/// The variable that names the key on which this member diverges.
pub const DIVERGE_VARIABLE: &str = "CHAINFIRE_DECIDES_OTHERWISE";

/// The variable that selects a crash point.
pub const VARIABLE: &str = "CHAINFIRE_CRASH_POINT";

/// The variable that names the hold directory.
pub const HOLD_VARIABLE: &str = "CHAINFIRE_HOLD_DIR";

#[cfg(debug_assertions)]
fn parse(text: &str) -> Option<(String, u64)> {
    match text.split_once(':') {
        None => Some((text.to_owned(), 1)),
        Some((name, nth)) => Some((name.to_owned(), nth.parse().ok()?)),
    }
}

#[cfg(all(test, debug_assertions))]
mod tests {
    use super::parse;

    #[test]
    fn a_crash_point_is_named_with_an_optional_count() {
        assert_eq!(parse("log.before_commit"), Some(("log.before_commit".into(), 1)));
        assert_eq!(parse("log.purge:3"), Some(("log.purge".into(), 3)));
        assert_eq!(parse("log.purge:x"), None);
    }
}
