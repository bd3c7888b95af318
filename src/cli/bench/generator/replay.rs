//! The `replay` workload: one watch that starts at an old revision and catches up.

use tokio::time::Instant;

use super::plan::{Plan, Until};
use super::tally::Tally;

/// A replay in progress. Each event counts as an operation, and its latency is the time from the
/// start of the replay until it was read.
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

    /// Returns whether to keep reading a watch that has reached `revision`.
    pub(crate) fn continues_after(&self, revision: u64) -> bool {
        revision < self.last
            && match self.until {
                Until::Time(time) => self.tally.elapsed < time,
                Until::Operations(total) => self.tally.operations() < total,
            }
    }

    /// Records that `changes` events have just been read.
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
