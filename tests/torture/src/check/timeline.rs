//! When revisions were made, as far as the clients can tell, and when nobody's writes were taken.

use crate::history::{Kind, OPEN, Op, Outcome};

/// So long after one acknowledged write the next one is late: the cluster has no leader, or none that
/// a quorum follows, or the machine is busy.
const GAP_MIN: u64 = 200_000_000;
/// A gap so long may have been a change of leaders.
const CHANGE_MIN: u64 = 500_000_000;

/// Times are nanoseconds since the run began.
pub struct Timeline {
    /// By revision: the latest call of an operation at this or an earlier one.
    calls: Vec<(u64, u64)>,
    /// By revision: the earliest return of an operation at this or a later one.
    returns: Vec<(u64, u64)>,
    /// From one acknowledged write to the next, where that took long.
    gaps: Vec<(u64, u64)>,
}

impl Timeline {
    pub fn new(history: &[Op]) -> Self {
        let sure = |op: &&Op| {
            op.outcome == Outcome::Ok && matches!(op.kind, Kind::Linearizable | Kind::Write)
        };
        let ops: Vec<&Op> = history.iter().filter(sure).collect();
        let mut calls: Vec<(u64, u64)> = ops.iter().map(|op| (op.revision, op.call)).collect();
        calls.sort_unstable();
        let mut latest = 0;
        for (_, call) in &mut calls {
            latest = latest.max(*call);
            *call = latest;
        }
        let mut returns: Vec<(u64, u64)> = ops.iter().map(|op| (op.revision, op.ret)).collect();
        returns.sort_unstable();
        let mut earliest = OPEN;
        for (_, ret) in returns.iter_mut().rev() {
            earliest = earliest.min(*ret);
            *ret = earliest;
        }
        let mut written: Vec<u64> = ops.iter().filter(|op| op.changed()).map(|op| op.ret).collect();
        written.sort_unstable();
        let gaps = written.windows(2).map(|pair| (pair[0], pair[1]));
        let gaps = gaps.filter(|(from, to)| to - from >= GAP_MIN).collect();
        Self { calls, returns, gaps }
    }

    /// A time at which the revision was surely not made yet.
    pub fn not_yet(&self, revision: u64) -> u64 {
        let earlier = self.calls.partition_point(|(at, _)| *at < revision);
        if earlier == 0 { 0 } else { self.calls[earlier - 1].1 }
    }

    /// A time at which it surely was; [`OPEN`] when nobody saw it.
    pub fn surely(&self, revision: u64) -> u64 {
        let later = self.returns.partition_point(|(at, _)| *at < revision);
        self.returns.get(later).map_or(OPEN, |(_, ret)| *ret)
    }

    /// How often leaders may have changed between two times, and for how long in all no write was
    /// acknowledged.
    pub fn outages(&self, from: u64, to: u64) -> (u64, u64) {
        let (mut changes, mut time) = (0, 0);
        for (begin, end) in self.gaps.iter().filter(|gap| gap.0 < to && from < gap.1) {
            changes += u64::from(end - begin >= CHANGE_MIN);
            time += end.min(&to).saturating_sub(*begin.max(&from));
        }
        (changes, time)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::Workload;

    fn op(call: u64, ret: u64, revision: u64) -> Op {
        let op = Op::new(1, Workload::Register, Kind::Write, call);
        Op { ret, revision, outcome: Outcome::Ok, puts: vec![(1, 1)], ..op }
    }

    #[test]
    fn a_revision_is_between_what_was_seen_before_and_after_it() {
        let timeline = Timeline::new(&[op(10, 20, 2), op(15, 40, 4), op(30, 50, 3)]);
        assert_eq!((timeline.not_yet(2), timeline.surely(2)), (0, 20));
        assert_eq!((timeline.not_yet(4), timeline.surely(3)), (30, 40));
        assert_eq!((timeline.not_yet(9), timeline.surely(9)), (30, OPEN));
    }

    #[test]
    fn an_outage_counts_as_far_as_it_lies_within() {
        let second = 1_000_000_000;
        let ops = [op(0, second, 2), op(0, 3 * second, 3), op(0, 3 * second + 5, 4)];
        let timeline = Timeline::new(&ops);
        assert_eq!(timeline.outages(0, 10 * second), (1, 2 * second));
        assert_eq!(timeline.outages(2 * second, 10 * second), (1, second));
        assert_eq!(timeline.outages(3 * second, 10 * second), (0, 0));
    }
}
