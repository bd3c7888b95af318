//! How much history to keep: a pure decision.

use std::collections::VecDeque;

use crate::config::HistoryConfig;
use crate::storage::budget::{Budget, is_critical};

/// Samples kept, at most.
const SAMPLES_MAX: usize = 256;
/// Samples taken in the time for which history is kept.
const SAMPLES_PER_KEEP: u64 = 64;
/// A watch that is behind holds compaction up for this many times as long as history is kept.
const WATCH_PATIENCE: u64 = 2;

/// The share of its limit by which the state must change before the history is halved again.
const NOTICEABLE_PARTS: u64 = 64;

/// Which revision the store was at, and when, coarsely. Ascending.
#[derive(Debug, Default)]
pub(super) struct Timeline {
    samples: VecDeque<(u64, u64)>,
}

impl Timeline {
    /// Notes that the store is at `revision` at the replicated time `now_ms`.
    pub(super) fn note(&mut self, now_ms: u64, revision: u64, keep_ms: u64) {
        let distance_ms = keep_ms / SAMPLES_PER_KEEP;
        if self.samples.back().is_none_or(|(last_ms, _)| last_ms + distance_ms < now_ms) {
            self.samples.push_back((now_ms, revision));
        }
        if self.samples.len() > SAMPLES_MAX {
            self.samples.pop_front();
        }
    }

    /// The latest known revision that the store was at `age_ms` before `now_ms`; 0 = not known.
    fn before(&self, now_ms: u64, age_ms: u64) -> u64 {
        let old =
            self.samples.iter().rev().find(|(at_ms, _)| at_ms.saturating_add(age_ms) <= now_ms);
        old.map_or(0, |(_, revision)| *revision)
    }
}

/// How much a member needs the space that history takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Pressure {
    /// History is kept as configured.
    None,
    /// Only the configured number of revisions is kept.
    Tight,
    /// Writes are about to be refused: each compaction halves the history.
    Critical,
}

impl Pressure {
    /// Of a state that uses so much of its budget. History that all members share does not give way to
    /// another program on one member's disk, unless that member `leads` and so stops the writes.
    pub(super) fn of(used_bytes: u64, budget: &Budget, leads: bool) -> Self {
        let limit_bytes = if leads { budget.state_max } else { budget.capacity };
        if is_critical(used_bytes, limit_bytes) {
            return Self::Critical;
        }
        if used_bytes >= budget.history_max { Self::Tight } else { Self::None }
    }
}

/// Whether halving the history still frees space. When current values fill the state, it would only
/// fail paged lists and resumed watches.
#[derive(Debug, Default)]
pub(super) struct Halving {
    /// The size of the state when the history was last halved; 0 = never.
    used_bytes: u64,
}

impl Halving {
    /// Returns whether the state has shrunk or grown noticeably since the last halving, or is full.
    pub(super) fn is_useful(&self, used_bytes: u64, limit_bytes: u64) -> bool {
        used_bytes.abs_diff(self.used_bytes) >= limit_bytes / NOTICEABLE_PARTS
            || used_bytes >= limit_bytes
    }

    /// Notes that the history is halved at this size.
    pub(super) fn begin(&mut self, used_bytes: u64) {
        self.used_bytes = used_bytes;
    }
}

/// What the decision rests on.
#[derive(Clone, Copy, Debug)]
pub(super) struct Situation {
    pub(super) now_ms: u64,
    pub(super) revision: u64,
    pub(super) compact_revision: u64,
    pub(super) pressure: Pressure,
    /// The first revision that a watch still has to be told of; none when no watch is behind.
    pub(super) watched_from: Option<u64>,
}

/// The revision to compact at; none when there is too little to forget.
pub(super) fn target(
    config: &HistoryConfig,
    timeline: &Timeline,
    situation: Situation,
) -> Option<u64> {
    let Situation { now_ms, revision, compact_revision, pressure, watched_from } = situation;
    let by_count = revision.saturating_sub(config.keep_revisions);
    if pressure == Pressure::Critical {
        let target = by_count.max(revision - revision.saturating_sub(compact_revision) / 2);
        return (target > compact_revision).then_some(target);
    }
    let keep_ms = config.keep_s.saturating_mul(1_000);
    let target = if pressure == Pressure::Tight {
        by_count
    } else {
        let by_time = timeline.before(now_ms, keep_ms);
        let patience_ms = keep_ms.saturating_mul(WATCH_PATIENCE);
        let by_watches =
            watched_from.map_or(u64::MAX, |from| from.max(timeline.before(now_ms, patience_ms)));
        by_count.min(by_time).min(by_watches)
    };
    // Each compaction is an entry of the log: none for a handful of revisions.
    let step = (config.keep_revisions / 10).max(1);
    (target >= compact_revision.saturating_add(step)).then_some(target)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn history_is_not_halved_again_while_that_frees_little() {
        let mut halving = Halving::default();
        assert!(halving.is_useful(5_700, 6_400));
        halving.begin(5_700);
        let useful = [5_600, 5_690, 5_799, 5_800].map(|used| halving.is_useful(used, 6_400));
        assert_eq!(useful, [true, false, false, true]);
        halving.begin(6_400);
        assert!(halving.is_useful(6_400, 6_400), "writes are refused");
    }

    const HOUR_MS: u64 = 3_600_000;

    fn situation(now_ms: u64, revision: u64) -> Situation {
        Situation {
            now_ms,
            revision,
            compact_revision: 0,
            pressure: Pressure::None,
            watched_from: None,
        }
    }

    /// One revision a second for `hours`.
    fn timeline(hours: u64) -> Timeline {
        let mut timeline = Timeline::default();
        for second in 0..hours * 3_600 {
            timeline.note(second * 1_000, second, HOUR_MS);
        }
        timeline
    }

    #[test]
    fn an_hour_and_ten_thousand_revisions_stay_readable() {
        let config = HistoryConfig::default();
        let timeline = timeline(10);
        assert_eq!(target(&config, &timeline, situation(2 * HOUR_MS, 7_200)), None, "too few");
        let kept = target(&config, &timeline, situation(10 * HOUR_MS, 36_000)).unwrap();
        assert!((25_000..=26_000).contains(&kept), "by count: {kept}");
        // As many revisions in a tenth of the time.
        let kept = target(&config, &timeline, situation(10 * HOUR_MS, 360_000)).unwrap();
        assert!((32_000..=32_400).contains(&kept), "by time: {kept}");
    }

    #[test]
    fn near_the_quota_only_the_count_is_kept() {
        let mut tight = situation(HOUR_MS / 10, 50_000);
        assert_eq!(target(&HistoryConfig::default(), &Timeline::default(), tight), None);
        tight.pressure = Pressure::Tight;
        assert_eq!(target(&HistoryConfig::default(), &Timeline::default(), tight), Some(40_000));
    }

    #[test]
    fn a_watch_that_is_behind_holds_it_up_for_a_while() {
        let (config, timeline) = (HistoryConfig::default(), timeline(10));
        let mut behind = situation(10 * HOUR_MS, 360_000);
        behind.watched_from = Some(30_000);
        assert_eq!(target(&config, &timeline, behind), Some(30_000));
        behind.watched_from = Some(1);
        let kept = target(&config, &timeline, behind).unwrap();
        assert!((28_000..=28_800).contains(&kept), "after two hours: {kept}");
    }

    #[test]
    fn a_few_revisions_are_not_worth_an_entry() {
        let mut tight = situation(0, 50_000);
        tight.pressure = Pressure::Tight;
        tight.compact_revision = 39_500;
        assert_eq!(target(&HistoryConfig::default(), &Timeline::default(), tight), None);
    }

    #[test]
    fn before_writes_are_refused_history_is_halved_until_none_is_left() {
        let budget =
            Budget { capacity: 3_200, state_max: 1_600, history_max: 1_200, ..Budget::default() };
        let of_leader = [1_199, 1_200, 1_400].map(|used| Pressure::of(used, &budget, true));
        assert_eq!(of_leader, [Pressure::None, Pressure::Tight, Pressure::Critical]);
        let of_follower = [1_600, 2_800].map(|used| Pressure::of(used, &budget, false));
        assert_eq!(of_follower, [Pressure::Tight, Pressure::Critical]);
        let mut full =
            Situation { pressure: Pressure::Critical, watched_from: Some(1), ..situation(0, 8) };
        for expected in [Some(4), Some(6), Some(7), Some(8), None] {
            let target = target(&HistoryConfig::default(), &Timeline::default(), full);
            assert_eq!(target, expected);
            full.compact_revision = target.unwrap_or(0);
        }
    }

    #[test]
    fn what_is_noted_is_bounded() {
        let mut timeline = Timeline::default();
        for hour in 0..1_000 {
            timeline.note(hour * HOUR_MS, hour, HOUR_MS);
        }
        assert_eq!(timeline.samples.len(), SAMPLES_MAX);
    }
}
