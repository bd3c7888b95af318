//! Reading history: one watch that starts far back and catches up.

use tokio::time::Instant;

use super::plan::{Plan, Until};
use super::tally::Tally;

/// A replay under way. An operation is a change, and its latency the time from the beginning
/// until it was read.
#[derive(Debug)]
pub(crate) struct Replay {
    /// The revision at which the watch starts.
    pub(crate) first: u64,
    last: u64,
    until: Until,
    started: Instant,
    tally: Tally,
}

impl Replay {
    /// Starts the clock of a replay that ends at revision `last`.
    pub(super) fn start(plan: &Plan, last: u64) -> Self {
        let first = (last + 1).saturating_sub(plan.back).max(1);
        Self { first, last, until: plan.until, tally: Tally::new(), started: Instant::now() }
    }

    /// Whether a watch that has reached `revision` is to be read further.
    pub(crate) fn continues_after(&self, revision: u64) -> bool {
        revision < self.last
            && match self.until {
                Until::Time(time) => self.tally.elapsed < time,
                Until::Operations(total) => self.tally.operations() < total,
            }
    }

    /// So many changes were read just now.
    pub(crate) fn record(&mut self, changes: usize) {
        self.tally.elapsed = self.started.elapsed();
        for _ in 0..changes {
            self.tally.succeeded(self.tally.elapsed);
        }
    }

    pub(super) fn into_tally(self) -> Tally {
        self.tally
    }
}
