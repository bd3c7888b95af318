//! Limits the rate of log lines that unauthenticated callers can trigger.

use std::time::Duration;

use tokio::time::Instant;

use crate::sync::Mutex;

/// The shortest time between two lines.
const INTERVAL: Duration = Duration::from_secs(5);

/// A rate limit that holds the time of the last line.
#[derive(Debug, Default)]
pub struct LogLimit(Mutex<Option<Instant>>);

impl LogLimit {
    /// Returns whether a line may be logged now.
    pub fn allows(&self) -> bool {
        let mut logged = self.0.lock();
        let is_due = logged.is_none_or(|at| at.elapsed() >= INTERVAL);
        if is_due {
            *logged = Some(Instant::now());
        }
        is_due
    }
}
