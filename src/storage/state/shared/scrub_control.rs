//! What the node tells its scrub: which log to read as well, and when to end.

use std::time::Duration;

use parking_lot::{Condvar, Mutex};

use crate::storage::log::LogReader;

/// Wakes a scrub that rests, to end it.
#[derive(Debug, Default)]
pub(crate) struct ScrubControl {
    stopping: Mutex<bool>,
    wake: Condvar,
    /// The log to be read as well.
    log: Mutex<Option<LogReader>>,
}

impl ScrubControl {
    /// Ends the scrub at its next slice.
    pub(crate) fn stop(&self) {
        *self.stopping.lock() = true;
        self.wake.notify_all();
        self.take_log(None);
    }

    /// Has `log` read as well from the next pass on.
    pub(crate) fn take_log(&self, log: Option<LogReader>) {
        *self.log.lock() = log;
    }

    /// The log to be read as well.
    pub(crate) fn log(&self) -> Option<LogReader> {
        self.log.lock().clone()
    }

    /// Rests; returns false when it is to end.
    pub(crate) fn rest(&self, rest: Duration) -> bool {
        let mut stopping = self.stopping.lock();
        self.wake.wait_while_for(&mut stopping, |stopping| !*stopping, rest);
        !*stopping
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rest_ends_when_the_scrub_is_to_end() {
        let control = ScrubControl::default();
        assert!(control.rest(Duration::ZERO));
        control.stop();
        assert!(!control.rest(Duration::from_secs(3_600)));
    }
}
