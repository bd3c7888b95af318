//! The replicated clock.
//!
//! Sessions and leases must expire by a time on which every member agrees, so the leader writes its
//! reading of this clock into each command. It is no wall clock: it counts the milliseconds in
//! which the cluster had a leader.
//!
//! ```text
//!   begins to lead:   starts from the time that the state has seen (the last command's)
//!   while it leads:   += monotonic time, in steps of at most STEP_MAX, while it is no more than
//!                        UNCONFIRMED_MAX ahead of what a quorum has confirmed
//!   does not lead:    the time that the state has seen
//! ```
//!
//! # What must stay true
//! - A node's own clock counts only while the node leads: a new leader starts from the time that
//!   the state has seen, at the moment at which it began to lead.
//! - Time that was not counted when it passed is never counted. The clock does not catch up, so
//!   between any two readings it advances no more than the leader's monotonic clock.
//! - A leader that was cut off counts at most [`UNCONFIRMED_MAX`], and then stands still.
//! - A jump counts for at most [`STEP_MAX`]: a process, a machine or a whole cluster that was
//!   frozen goes on from where it stopped.
//! - While a node leads, its reading never goes back and never lies behind the time that the state
//!   has seen. Across leaders, apply takes the larger of two times.
//!
//! So the clock may be too slow (the leader was not checked for longer than a step, or died before
//! it wrote the time into a command), but never too fast. What expires by it
//! ([`has_passed`](ReplicatedClock::has_passed)) may live longer, never shorter.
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

/// The longest time that one look adds.
const STEP_MAX: Duration = Duration::from_millis(250);

const _: () = assert!(STEP_MAX.as_millis() >= 2 * TICK.as_millis());

/// How far the clock runs without a new confirmation. Above what a leader's confirmations are
/// apart: a heartbeat and a round trip.
const UNCONFIRMED_MAX: Duration = Duration::from_secs(1);

/// How old the last look may be when the clock is read.
const LOOK_AGE_MAX: Duration = Duration::from_millis(10);

/// What an expiry waits beyond its deadline: for the age of the reading that it began by, for one
/// jump of a faulty monotonic clock, and for a millisecond that rounding takes from each reading.
const MARGIN_MS: u64 = (LOOK_AGE_MAX.as_millis() + STEP_MAX.as_millis()) as u64 + 1;

/// The same for what began under an earlier leader. That may have run an older release, whose
/// readings lagged by up to 1.2 s and caught up later.
const INHERITED_MARGIN_MS: u64 = 1_200;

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
    /// The time at the last look.
    time: Duration,
    /// The latest time that was taken over from earlier leaders.
    inherited: Duration,
    /// The last look.
    looked_at: Instant,
    /// Up to when a quorum has confirmed the node.
    confirmed: Instant,
    /// How much may be counted without a new confirmation. A confirmation adds the time that it
    /// covers, so the clock runs at full speed however long confirmations take to arrive.
    credit: Duration,
}

impl LeaderTerm {
    fn begin(term: u64, time: Duration, now: Instant) -> Self {
        let credit = UNCONFIRMED_MAX;
        Self { term, time, inherited: time, looked_at: now, confirmed: now, credit }
    }

    /// Counts the time since the last look.
    fn count(&mut self, confirmed: Option<Instant>, now: Instant) {
        let passed = now.saturating_duration_since(self.looked_at);
        self.looked_at += passed;
        let Some(confirmed) = confirmed else { return };
        let covered = confirmed.saturating_duration_since(self.confirmed);
        self.confirmed += covered;
        let credit = self.credit + covered;
        let step = if planted(Fault::ClockRunsOn) {
            passed
        } else if planted(Fault::LeaseEndsEarly) {
            covered.min(UNCONFIRMED_MAX)
        } else {
            passed.min(STEP_MAX).min(credit)
        };
        self.credit = credit.saturating_sub(step).min(UNCONFIRMED_MAX);
        self.time += step;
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
        let age_ms = self.since_made_ms(now).saturating_sub(self.looked_ms.load(Ordering::Acquire));
        age_ms >= to_ms(LOOK_AGE_MAX)
    }

    fn since_made_ms(&self, now: Instant) -> u64 {
        to_ms(now.saturating_duration_since(self.made_at))
    }

    /// Looks at the clock: counts the time that passed, if the node leads. `observed_ms` is the
    /// time of the last command that was applied.
    pub(super) fn tick(&self, leads: Option<Leads>, observed_ms: u64, now: Instant) {
        let mut leader_term = self.leader_term.lock();
        let observed = Duration::from_millis(observed_ms);
        *leader_term = leads.map(|Leads { term, confirmed }| {
            let current = leader_term.take().filter(|current| current.term == term);
            let mut current = current.unwrap_or_else(|| LeaderTerm::begin(term, observed, now));
            current.count(confirmed, now);
            if observed > current.time {
                (current.time, current.inherited) = (observed, observed);
            }
            current
        });
        let leading_ms = leader_term.as_ref().map_or(0, |current| to_ms(current.time));
        self.leading_ms.store(leading_ms, Ordering::Relaxed);
        // Last, so that whoever sees this look also sees its reading.
        self.looked_ms.fetch_max(self.since_made_ms(now), Ordering::Release);
    }

    /// The time: what the state has seen, or on a leader what it has counted, if that is more.
    pub(super) fn now_ms(&self, observed_ms: u64) -> u64 {
        self.leading_ms.load(Ordering::Relaxed).max(observed_ms)
    }

    /// Whether as much true time has surely passed since the reading `began_ms` as lies between it
    /// and `deadline_ms`. Never on a node that does not lead.
    pub(super) fn has_passed(&self, began_ms: u64, deadline_ms: u64) -> bool {
        self.leader_term.lock().as_ref().is_some_and(|current| {
            let margin_ms = if planted(Fault::LeaseEndsEarly) {
                0
            } else if began_ms <= to_ms(current.inherited) {
                INHERITED_MARGIN_MS
            } else {
                MARGIN_MS
            };
            to_ms(current.time) >= deadline_ms.saturating_add(margin_ms)
        })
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
mod tests;
