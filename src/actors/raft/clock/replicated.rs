//! The replicated clock.
//!
//! Sessions and leases must expire by a time on which every member agrees, so the leader writes its
//! reading of this clock into each command. It is no wall clock: it counts the milliseconds in
//! which the cluster had a leader.
//!
//! ```text
//!   begins to lead:   starts from the time that the state has seen (the last command's)
//!   while it leads:   += monotonic time until a quorum last confirmed it, in steps of at most
//!                        STEP_MAX, checked every TICK
//!   does not lead:    the time that the state has seen
//! ```
//!
//! # What must stay true
//! - A node's own clock counts only while the node leads: a new leader starts from the time that
//!   the state has seen, at the moment at which it began to lead.
//! - Only confirmed time counts: up to the sending of the last message that a quorum acknowledged.
//!   The time of a leader that was cut off does not advance.
//! - A jump counts for at most [`STEP_MAX`]: a process, a machine or a whole cluster that was
//!   frozen, or had no quorum for hours, goes on from where it stopped.
//! - A clock that lags because the quorum confirms late makes good at most one [`STEP_MAX`] of its
//!   greatest lag, however many looks that takes.
//! - While a node leads, its reading never goes back and never lies behind the time that the state
//!   has seen. Across leaders, apply takes the larger of two times.
//!
//! So the clock may be too slow (the leader was not checked for longer than a step, or died before
//! it wrote the time into a command), but never faster than the leader's own monotonic clock. What
//! expires by it may live longer, never shorter, if it waits for one step more
//! ([`passed_ms`](ReplicatedClock::passed_ms)), and if nobody reads the clock long after the last look
//! ([`is_late`](ReplicatedClock::is_late)).
//!
//! # Users
//! A command carries [`now_ms`](ReplicatedClock::now_ms). In a cluster without writes the clock
//! advances on the leader only, and a change of leaders loses that time. Whoever must not lose it
//! (a lease with an hour to go) proposes a command of its own now and then;
//! [`unwritten_ms`](ReplicatedClock::unwritten_ms) tells when that is worth it.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::clock::monotonic;
use crate::failpoint::{Fault, planted};

/// How often the clock is looked at on a node.
pub(super) const TICK: Duration = Duration::from_millis(100);

/// The longest time that one look adds. Above what a leader's confirmations are apart: a heartbeat
/// and a round trip.
pub(super) const STEP_MAX: Duration = Duration::from_secs(1);

const _: () = assert!(STEP_MAX.as_millis() >= 4 * TICK.as_millis());

/// How old the last look may be when the clock is read.
const LOOK_AGE_MAX: Duration = Duration::from_millis(2 * TICK.as_millis() as u64);

/// One node's reading of the replicated clock.
#[derive(Debug)]
pub(super) struct ReplicatedClock {
    made_at: Instant,
    /// The last look, in milliseconds after `made_at`.
    looked_ms: AtomicU64,
    /// While it leads: the time at the last look, in milliseconds. Else 0.
    leading_ms: AtomicU64,
    leader_term: Mutex<Option<LeaderTerm>>,
}

/// A term in which the node leads.
#[derive(Debug)]
struct LeaderTerm {
    term: u64,
    /// The time at `until`.
    time: Duration,
    /// How far on the monotonic clock time was counted.
    until: Instant,
    /// The last look.
    looked_at: Instant,
    /// How much of its greatest lag the clock has made good.
    made_good: Duration,
}

impl LeaderTerm {
    fn begin(term: u64, time: Duration, now: Instant) -> Self {
        Self { term, time, until: now, looked_at: now, made_good: Duration::ZERO }
    }

    /// Counts the time up to `confirmed`.
    fn count(&mut self, confirmed: Option<Instant>, now: Instant) {
        let passed = now.saturating_duration_since(self.looked_at);
        let unconfirmed =
            confirmed.map_or(Duration::ZERO, |at| at.saturating_duration_since(self.until));
        let step = unconfirmed.min(STEP_MAX).min(passed + STEP_MAX - self.made_good);
        let step = if planted(Fault::ClockRunsOn) { unconfirmed } else { step };
        self.made_good = (self.made_good + step).saturating_sub(passed).min(STEP_MAX);
        self.time += step;
        self.until += unconfirmed;
        self.looked_at = now;
    }
}

/// That the node leads, as consensus says at one moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Leads {
    /// In which term.
    pub(super) term: u64,
    /// When the last message was sent that a quorum acknowledged; none before the first.
    pub(super) confirmed: Option<Instant>,
}

impl Default for ReplicatedClock {
    fn default() -> Self {
        let (looked_ms, leading_ms) = (AtomicU64::new(0), AtomicU64::new(0));
        Self { made_at: monotonic(), looked_ms, leading_ms, leader_term: Mutex::default() }
    }
}

impl ReplicatedClock {
    /// Whether somebody has to [look](Self::tick) before the clock is read. Else a lease that begins now
    /// could begin by a reading of long ago, and end that much early.
    pub(super) fn is_late(&self, now: Instant) -> bool {
        let age_ms = self.since_made_ms(now).saturating_sub(self.looked_ms.load(Ordering::Relaxed));
        age_ms >= to_ms(LOOK_AGE_MAX)
    }

    fn since_made_ms(&self, now: Instant) -> u64 {
        to_ms(now.saturating_duration_since(self.made_at))
    }

    /// Looks at the clock: counts the time that passed, if the node leads. `observed_ms` is the
    /// time of the last command that was applied.
    pub(super) fn tick(&self, leads: Option<Leads>, observed_ms: u64, now: Instant) {
        let mut leader_term = self.leader_term.lock();
        self.looked_ms.fetch_max(self.since_made_ms(now), Ordering::Relaxed);
        let Some(Leads { term, confirmed }) = leads else {
            *leader_term = None;
            self.leading_ms.store(0, Ordering::Relaxed);
            return;
        };
        let observed = Duration::from_millis(observed_ms);
        let current = match &mut *leader_term {
            Some(current) if current.term == term => {
                current.count(confirmed, now);
                current
            }
            other => other.insert(LeaderTerm::begin(term, observed, now)),
        };
        current.time = current.time.max(observed);
        self.leading_ms.store(to_ms(current.time), Ordering::Relaxed);
    }

    /// The time: what the state has seen, or on a leader what it has counted, if that is more.
    pub(super) fn now_ms(&self, observed_ms: u64) -> u64 {
        self.leading_ms.load(Ordering::Relaxed).max(observed_ms)
    }

    /// A reading that a time added to an earlier one is at or before only when that time has truly
    /// passed. A reading may lag behind by the time since the quorum's last confirmation, and the
    /// clock makes good at most one step of that later. It is also as old as the last look. What
    /// expires by it waits for both.
    pub(super) fn passed_ms(&self, observed_ms: u64) -> u64 {
        let lag =
            if planted(Fault::LeaseEndsEarly) { Duration::ZERO } else { STEP_MAX + LOOK_AGE_MAX };
        self.now_ms(observed_ms).saturating_sub(to_ms(lag))
    }

    /// How far the clock has moved past the last command, in milliseconds: what would be lost if
    /// the leader died now.
    pub(super) fn unwritten_ms(&self, observed_ms: u64) -> u64 {
        self.now_ms(observed_ms) - observed_ms
    }
}

fn to_ms(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A node with a monotonic clock of its own, which may go wrong.
    struct Node {
        clock: ReplicatedClock,
        now: Instant,
        rate: f64,
    }

    impl Node {
        fn new() -> Self {
            Self::with_rate(1.0)
        }

        fn with_rate(rate: f64) -> Self {
            Self { clock: ReplicatedClock::default(), now: crate::clock::monotonic(), rate }
        }

        /// True time passes; this node's clock makes of it what it does.
        fn pass(&mut self, time: Duration) {
            self.now += time.mul_f64(self.rate);
        }

        fn leads(&self, term: u64) -> Option<Leads> {
            Some(Leads { term, confirmed: Some(self.now) })
        }

        /// Leads for `time`, confirmed all along; returns what it would write at the end.
        fn lead(&mut self, term: u64, time: Duration, observed_ms: u64) -> u64 {
            self.clock.tick(self.leads(term), observed_ms, self.now);
            let ticks = time.as_millis() / TICK.as_millis();
            for _ in 0..ticks {
                self.pass(TICK);
                self.clock.tick(self.leads(term), observed_ms, self.now);
            }
            self.clock.now_ms(observed_ms)
        }

        fn follow(&mut self, time: Duration, observed_ms: u64) {
            self.clock.tick(None, observed_ms, self.now);
            self.pass(time);
            self.clock.tick(None, observed_ms, self.now);
        }
    }

    const HOUR: Duration = Duration::from_secs(3_600);
    const MINUTE: Duration = Duration::from_secs(60);

    #[test]
    fn it_counts_the_time_of_a_confirmed_leader_from_what_the_state_has_seen() {
        let mut node = Node::new();
        assert_eq!(node.lead(1, MINUTE, 5_000), 65_000);
        assert_eq!(node.clock.unwritten_ms(5_000), 60_000);
        // Pulled forward by what another leader wrote, never back.
        assert_eq!(node.lead(1, TICK, 90_000), 90_100);
        assert_eq!(node.clock.now_ms(0), 90_100);
    }

    #[test]
    fn it_stands_on_a_node_that_follows_whatever_its_own_clock_does() {
        let mut node = Node::with_rate(1_000.0);
        node.follow(24 * HOUR, 7_000);
        assert_eq!(node.clock.now_ms(7_000), 7_000);
        node.clock.tick(node.leads(2), 7_000, node.now);
        assert_eq!(node.clock.now_ms(7_000), 7_000, "it begins with what the state has seen");
    }

    #[test]
    fn a_leader_without_a_quorum_adds_nothing_and_one_step_when_it_is_back() {
        let mut node = Node::new();
        let before = node.lead(1, MINUTE, 0);
        let cut_off = node.leads(1);
        for _ in 0..1_000 {
            node.pass(MINUTE);
            node.clock.tick(cut_off, before, node.now);
        }
        assert_eq!(node.clock.now_ms(before), before);
        node.clock.tick(node.leads(1), before, node.now);
        assert_eq!(node.clock.now_ms(before), before + to_ms(STEP_MAX));
    }

    #[test]
    fn what_was_begun_by_a_late_reading_does_not_end_early() {
        let mut node = Node::new();
        node.lead(1, MINUTE, 0);
        // Its followers are slow to answer; a lease is renewed meanwhile.
        node.pass(STEP_MAX * 9 / 10);
        let deadline_ms = node.clock.now_ms(0) + 2_000;
        let renewed = node.now;
        while node.clock.passed_ms(0) < deadline_ms {
            node.clock.tick(node.leads(1), 0, node.now);
            node.pass(TICK);
        }
        let lived = node.now - renewed;
        assert!(lived >= Duration::from_secs(2), "it ended after {lived:?}");
        assert!(lived <= Duration::from_secs(2) + STEP_MAX + TICK * 2, "it lived for {lived:?}");
    }

    /// The time that the quorum needed is made good at the next look, and what passed since at the one
    /// after it.
    #[test]
    fn what_began_between_two_late_looks_does_not_end_early() {
        let mut node = Node::new();
        node.lead(1, MINUTE, 0);
        let silent_since = node.leads(1);
        node.pass(STEP_MAX);
        node.clock.tick(silent_since, 0, node.now);
        let confirmed = node.leads(1);
        node.pass(STEP_MAX * 99 / 100);
        assert!(node.clock.is_late(node.now));
        node.clock.tick(confirmed, 0, node.now);
        assert!(!node.clock.is_late(node.now));
        let (renewed, deadline_ms) = (node.now, node.clock.now_ms(0) + 2_000);
        while node.clock.passed_ms(0) < deadline_ms {
            node.clock.tick(node.leads(1), 0, node.now);
            node.pass(TICK);
        }
        let lived = node.now - renewed;
        assert!(lived >= Duration::from_secs(2), "it ended after {lived:?}");
    }

    #[test]
    fn a_long_lag_that_shrinks_little_by_little_ends_nothing_early() {
        let mut node = Node::new();
        node.lead(1, MINUTE, 0);
        // The way to the quorum becomes longer, and then shorter again.
        let confirmed_before = |node: &Node, lag: Duration| {
            let confirmed = node.now.checked_sub(lag);
            node.clock.tick(Some(Leads { term: 1, confirmed }), 0, node.now);
        };
        for look in 0..40 {
            node.pass(TICK);
            confirmed_before(&node, TICK * look);
        }
        let deadline_ms = node.clock.now_ms(0) + 2_000;
        let renewed = node.now;
        let mut lag = TICK * 40;
        while node.clock.passed_ms(0) < deadline_ms {
            node.pass(TICK);
            lag = lag.saturating_sub(TICK * 3);
            confirmed_before(&node, lag);
        }
        let lived = node.now - renewed;
        assert!(lived >= Duration::from_secs(2), "it ended after {lived:?}");
    }

    #[test]
    fn a_leader_that_was_frozen_adds_one_step() {
        let mut node = Node::new();
        let before = node.lead(1, MINUTE, 0);
        node.pass(2 * HOUR);
        node.clock.tick(node.leads(1), before, node.now);
        assert_eq!(node.clock.now_ms(before), before + to_ms(STEP_MAX));
    }

    #[test]
    fn a_term_that_nobody_confirmed_adds_nothing_and_the_next_begins_anew() {
        let mut node = Node::new();
        node.clock.tick(Some(Leads { term: 3, confirmed: None }), 500, node.now);
        node.pass(HOUR);
        node.clock.tick(Some(Leads { term: 3, confirmed: None }), 500, node.now);
        assert_eq!(node.clock.now_ms(500), 500);
        // Leadership was lost and won between two looks.
        node.clock.tick(node.leads(5), 500, node.now);
        assert_eq!(node.clock.now_ms(500), 500);
    }

    #[test]
    fn what_was_confirmed_before_the_term_was_first_seen_does_not_count() {
        let mut node = Node::new();
        let earlier = node.leads(1);
        node.pass(MINUTE);
        node.clock.tick(earlier, 0, node.now);
        node.clock.tick(earlier, 0, node.now);
        assert_eq!(node.clock.now_ms(0), 0);
    }

    /// Three nodes of different rates lead in turn, with hours between without any leader.
    #[test]
    fn over_many_leaders_it_never_runs_back_and_counts_no_time_without_a_leader() {
        let mut nodes = [Node::with_rate(1.0), Node::with_rate(1.000_05), Node::with_rate(0.5)];
        let (mut observed_ms, mut led) = (0, Duration::ZERO);
        for term in 1..=30_u64 {
            let leader = usize::try_from(term).expect("small") % nodes.len();
            for (place, node) in nodes.iter_mut().enumerate() {
                if place != leader {
                    node.follow(2 * HOUR, observed_ms);
                }
            }
            nodes[leader].pass(2 * HOUR);
            let written_ms = nodes[leader].lead(term, MINUTE, observed_ms);
            assert!(written_ms >= observed_ms, "{written_ms} after {observed_ms}");
            observed_ms = written_ms;
            led += MINUTE;
        }
        assert!(observed_ms <= to_ms(led.mul_f64(1.000_05)) + 30, "{observed_ms} ms in {led:?}");
        assert!(observed_ms >= to_ms(led.mul_f64(0.8)), "{observed_ms} ms in {led:?}");
    }

    #[test]
    fn parts_of_milliseconds_are_not_lost() {
        let clock = ReplicatedClock::default();
        let mut now = crate::clock::monotonic();
        for _ in 0..=1_000 {
            clock.tick(Some(Leads { term: 1, confirmed: Some(now) }), 0, now);
            now += Duration::from_micros(2_500);
        }
        assert_eq!(clock.now_ms(0), 2_500);
    }
}
