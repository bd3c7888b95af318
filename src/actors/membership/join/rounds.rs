//! Measures a learner's lag in time.
//!
//! A write may need the new voter for its quorum immediately, and then waits until that voter has
//! synced all earlier entries. The number of missing entries says little about how long this takes,
//! because an entry holds one command or many. So the leader measures rounds, as the Raft thesis
//! proposes (section 4.2.1). A round ends when the learner has every entry that the log held when
//! the round began.

use std::time::Duration;

use tokio::time::Instant;

/// How long writes may have to wait for a new voter, not counting network round trips.
const PAUSE_MAX: Duration = Duration::from_millis(250);
/// After this many rounds, a learner is as close as it will get. On a slow disk, every round is
/// long.
const ROUNDS_MAX: u32 = 20;

/// The catch-up rounds of one learner.
#[derive(Clone, Copy, Debug)]
pub(super) struct Rounds {
    began: Instant,
    /// The index that the learner must reach for this round to end.
    last_index: u64,
    ended: u32,
}

impl Rounds {
    /// Begins the first round, with a log that ends at `last_index`.
    pub(super) fn begin(now: Instant, last_index: u64) -> Self {
        Self { began: now, last_index, ended: 0 }
    }

    /// Returns whether a learner that has reached `matched` has just completed a short round, or
    /// its last round. When a round ends, the next one begins with a log that ends at `last_index`.
    pub(super) fn keeps_up(
        &mut self,
        now: Instant,
        matched: Option<u64>,
        last_index: u64,
        round_trip: Duration,
    ) -> bool {
        if matched < Some(self.last_index) {
            return false;
        }
        let took = now - self.began;
        *self = Self { began: now, last_index, ended: self.ended + 1 };
        took <= PAUSE_MAX + 2 * round_trip || self.ended >= ROUNDS_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROUND_TRIP: Duration = Duration::from_millis(5);

    #[test]
    fn a_learner_keeps_up_when_it_completes_a_short_round() {
        let start = Instant::now();
        let mut rounds = Rounds::begin(start, 100);
        let mut at = |ms, matched, last_index| {
            rounds.keeps_up(start + Duration::from_millis(ms), matched, last_index, ROUND_TRIP)
        };
        assert!(!at(10, None, 150));
        assert!(!at(20, Some(99), 160));
        assert!(!at(900, Some(170), 200), "it has it, but late");
        assert!(!at(920, Some(199), 210));
        assert!(at(930, Some(200), 220));
        assert!(at(1_190, Some(220), 230), "the way there and back does not count");
        assert!(!at(1_451, Some(230), 240));
    }

    #[test]
    fn a_slow_learner_is_accepted_after_the_last_round() {
        let start = Instant::now();
        let mut rounds = Rounds::begin(start, 0);
        let ends = (1..=ROUNDS_MAX).map(|round| {
            rounds.keeps_up(start + round * Duration::from_secs(1), Some(0), 0, ROUND_TRIP)
        });
        assert_eq!(ends.filter(|keeps_up| *keeps_up).count(), 1);
    }
}
