//! The revision that the store had at each recent time, for `rollback --to-time`. Pure.
//!
//! A member that is behind stays at a revision for longer than the cluster does. So the period of a
//! point ends when the leader proposed the next command, not when this member applied it.

use std::collections::VecDeque;

use crate::storage::archive::times::{SKEW_MAX_MS, went_back};
use crate::types::archive::Point;

/// At least 54 minutes, at one point per 100 ms.
const PERIODS_MAX: usize = 32_768;

#[derive(Default)]
pub(in crate::actors) struct RecentPoints {
    periods: VecDeque<Period>,
}

struct Period {
    point: Point,
    /// When the next command was proposed, if that is known.
    end_ms: Option<u64>,
}

impl RecentPoints {
    pub(super) fn last_index(&self) -> Option<u64> {
        self.periods.back().map(|period| period.point.index)
    }

    /// Adds a point. `proposed_ms` is the time of the first command after the previous point.
    pub(super) fn push(&mut self, point: Point, proposed_ms: Option<u64>) {
        if let Some(previous) = self.periods.back_mut() {
            previous.end_ms = proposed_ms;
        }
        if self.periods.len() == PERIODS_MAX {
            self.periods.pop_front();
        }
        self.periods.push_back(Period { point, end_ms: None });
    }

    /// Returns the store's point at a time, unless this member was behind then or its clock passed
    /// that time twice. `current_revision` must come from a linearizable read.
    pub(in crate::actors) fn at(&self, time_ms: u64, current_revision: u64) -> Option<Point> {
        let starts = self.periods.iter().map(|period| period.point.time_ms);
        let started = starts.clone().take_while(|start| *start <= time_ms).count();
        let Period { point, end_ms } = self.periods[started.checked_sub(1)?];
        let lasted = end_ms.is_some_and(|end| time_ms <= end.saturating_add(SKEW_MAX_MS));
        let is_certain = lasted && !went_back(starts.skip(started), time_ms);
        (is_certain || point.revision == current_revision).then_some(point)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Records revisions from 1 on, given the seconds at which each was proposed and applied.
    fn record(writes: impl IntoIterator<Item = (Option<u64>, u64)>) -> RecentPoints {
        let mut recent = RecentPoints::default();
        for (index, (proposed, applied)) in (1..).zip(writes) {
            let point = Point { index, revision: index, time_ms: applied * 1_000 };
            recent.push(point, proposed.map(|it| it * 1_000));
        }
        recent
    }

    fn revision_at(recent: &RecentPoints, second: u64, current: u64) -> Option<u64> {
        recent.at(second * 1_000, current).map(|it| it.revision)
    }

    #[test]
    fn a_time_at_which_the_member_was_behind_has_no_point() {
        let recent = record([(None, 10), (Some(20), 30), (Some(40), 40), (None, 50)]);
        let found = [5, 15, 25, 35, 45, 55].map(|second| revision_at(&recent, second, 4));
        assert_eq!(found, [None, Some(1), None, Some(2), None, Some(4)]);
        assert_eq!(revision_at(&recent, 55, 5), None, "the last write is not recorded yet");
    }

    #[test]
    fn a_clock_that_was_ahead_hides_no_later_write() {
        let recent = record([10, 620, 30, 40].map(|second| (Some(second), second)));
        assert_eq!(revision_at(&recent, 35, 4), None);
    }

    #[test]
    fn only_the_oldest_points_are_forgotten() {
        let count = 3 * PERIODS_MAX as u64;
        let recent = record((1..=count).map(|second| (Some(second), second)));
        for second in (1..count).step_by(997) {
            let is_kept = count - second < PERIODS_MAX as u64;
            assert_eq!(revision_at(&recent, second, count), is_kept.then_some(second));
        }
    }
}
