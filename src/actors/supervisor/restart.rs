//! Decides whether and when a failed actor is restarted. Pure.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// The restart budget and backoff of an actor.
#[derive(Clone, Copy, Debug)]
pub(super) struct RestartPolicy {
    /// The number of failures allowed within `window` before the node stops.
    pub(super) failures_max: usize,
    /// A failure older than this is forgotten.
    pub(super) window: Duration,
    /// The backoff before the first restart. Each further failure within the window doubles it.
    pub(super) pause_first: Duration,
    /// The maximum backoff.
    pub(super) pause_max: Duration,
}

impl RestartPolicy {
    /// The policy for an actor that recovers everything it needs from the replicated state.
    pub(super) const DEFAULT: Self = Self {
        failures_max: 5,
        window: Duration::from_secs(60),
        pause_first: Duration::from_millis(50),
        pause_max: Duration::from_secs(2),
    };
}

/// What to do about a failed actor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Decision {
    /// Restart it after this backoff.
    RestartAfter(Duration),
    /// It has failed too often, so stop the node.
    GiveUp,
}

/// The recent failures of one actor.
#[derive(Debug)]
pub(super) struct RestartBudget {
    policy: RestartPolicy,
    failures: VecDeque<Instant>,
}

impl RestartBudget {
    pub(super) fn new(policy: RestartPolicy) -> Self {
        Self { policy, failures: VecDeque::new() }
    }

    /// Records a failure, and decides whether to restart.
    pub(super) fn failed(&mut self, now: Instant) -> Decision {
        let RestartPolicy { failures_max, window, pause_first, pause_max } = self.policy;
        while self.failures.front().is_some_and(|at| now.duration_since(*at) > window) {
            self.failures.pop_front();
        }
        self.failures.push_back(now);
        if self.failures.len() > failures_max {
            return Decision::GiveUp;
        }
        let doublings = u32::try_from(self.failures.len() - 1).unwrap_or(u32::MAX).min(16);
        Decision::RestartAfter((pause_first * 2_u32.pow(doublings)).min(pause_max))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const POLICY: RestartPolicy = RestartPolicy::DEFAULT;

    #[test]
    fn the_backoff_doubles_until_the_budget_is_exhausted() {
        let mut budget = RestartBudget::new(POLICY);
        let now = crate::clock::monotonic();
        let pauses: Vec<_> = (0..POLICY.failures_max).map(|_| budget.failed(now)).collect();
        assert_eq!(pauses[0], Decision::RestartAfter(POLICY.pause_first));
        assert_eq!(pauses[1], Decision::RestartAfter(POLICY.pause_first * 2));
        assert!(pauses.iter().all(|pause| *pause != Decision::GiveUp));
        assert_eq!(budget.failed(now), Decision::GiveUp);
    }

    #[test]
    fn old_failures_are_forgotten() {
        let mut budget = RestartBudget::new(POLICY);
        let mut now = crate::clock::monotonic();
        for _ in 0..10 * POLICY.failures_max {
            now += POLICY.window / 2;
            assert_ne!(budget.failed(now), Decision::GiveUp);
        }
    }
}
