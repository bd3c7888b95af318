//! Controls the scrub thread: which log it reads, and when it stops.

use std::time::Duration;

use crate::storage::log::LogReader;
use crate::sync::{Condvar, Mutex};

/// The scrub's stop signal and its log.
#[derive(Debug, Default)]
pub(crate) struct ScrubControl {
    stopping: Mutex<bool>,
    wake: Condvar,
    /// The log to scrub in addition to the state.
    log: Mutex<Option<LogReader>>,
}

impl ScrubControl {
    /// Stops the scrub after its current slice.
    pub(crate) fn stop(&self) {
        *self.stopping.lock() = true;
        self.wake.notify_all();
        self.set_log(None);
    }

    /// Sets the log to scrub from the next pass on.
    pub(crate) fn set_log(&self, log: Option<LogReader>) {
        *self.log.lock() = log;
    }

    /// Returns the log to scrub.
    pub(crate) fn log(&self) -> Option<LogReader> {
        self.log.lock().clone()
    }

    /// Sleeps for this duration. Returns false as soon as the scrub must stop.
    pub(crate) fn sleep(&self, duration: Duration) -> bool {
        let mut stopping = self.stopping.lock();
        self.wake.wait_while_for(&mut stopping, |stopping| !*stopping, duration);
        !*stopping
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stopping_the_scrub_interrupts_its_sleep() {
        let control = ScrubControl::default();
        assert!(control.sleep(Duration::ZERO));
        control.stop();
        assert!(!control.sleep(Duration::from_secs(3_600)));
    }
}
