//! A member's record of its recent history and of the archive. It survives actor restarts.
//!
//! A *mark* records the log index, revision and state hash that the member had at a certain time. A
//! *chain* is an archived snapshot with the archived log that follows it, up to the next gap. A
//! `LogName` is the name of an archived log object, which includes its first and last index.

use std::ops::RangeInclusive;

use crate::storage::archive::{Archive, Chain, LogName, TimelineMark};
use crate::types::archive::{ArchiveStatus, Point};

/// The maximum number of marks. When it is reached, every second mark in the older half is dropped.
/// The newer half covers at least 27 minutes, at one mark per 100 ms.
const MARKS_MAX: usize = 32_768;

/// The maximum number of ranges in a status.
const RANGES_MAX: usize = 100;

/// The times at which this member applied its entries. Older marks are thinned out.
#[derive(Default)]
pub(in crate::actors) struct Timeline {
    marks: Vec<TimelineMark>,
}

/// How much of the store has been archived.
#[derive(Default)]
pub(in crate::actors) struct Progress {
    /// Empty if no archive is configured.
    pub(super) url: String,
    pub(super) archive: Option<Archive>,
    /// The restorable chains, as of the last full listing.
    pub(super) chains: Vec<Chain>,
    /// The newest run of consecutive entries in the archive, which may span several objects. It
    /// begins after the last gap, or after the last full listing of the archive.
    pub(super) tail: Option<LogName>,
    /// The size of the log after the newest snapshot.
    pub(super) log_bytes: u64,
    /// Whether an object after the newest snapshot is known to be unreadable.
    pub(super) needs_snapshot: bool,
    pub(super) log_error: Option<String>,
    pub(super) snapshot_error: Option<String>,
}

impl Timeline {
    pub(super) fn push(&mut self, mark: TimelineMark) {
        if self.marks.len() == MARKS_MAX {
            let mut positions = 0..;
            self.marks.retain(|_| {
                positions
                    .next()
                    .is_some_and(|position| position % 2 == 0 || position >= MARKS_MAX / 2)
            });
        }
        if self.last().is_none_or(|last| last.index < mark.point.index) {
            self.marks.push(mark);
        }
    }

    pub(super) fn last(&self) -> Option<Point> {
        self.marks.last().map(|mark| mark.point)
    }

    pub(super) fn within(&self, entries: RangeInclusive<u64>) -> Vec<TimelineMark> {
        let later =
            &self.marks[self.marks.partition_point(|it| it.point.index < *entries.start())..];
        later.iter().take_while(|it| entries.contains(&it.point.index)).copied().collect()
    }
}

impl Progress {
    /// Records a log object. Objects must be added in the order of their last entries.
    pub(super) fn add(&mut self, log: LogName, bytes: u64) {
        if self.tail.is_none_or(|tail| tail.last < log.last) {
            let continued = self.tail.filter(|tail| log.first <= tail.last + 1);
            self.tail = Some(LogName { first: continued.unwrap_or(log).first, ..log });
            self.log_bytes += bytes;
        }
    }

    /// Returns whether a snapshot and the log after it reach the tail.
    pub(super) fn is_continuous(&self) -> bool {
        self.chains.last().zip(self.tail).is_some_and(|(chain, tail)| tail.first <= chain.last + 1)
    }

    pub(in crate::actors) fn status(
        &self,
        timeline: &Timeline,
        now_ms: u64,
    ) -> Option<ArchiveStatus> {
        let newest = &self.chains[self.chains.len().saturating_sub(RANGES_MAX)..];
        let mut ranges = Vec::from_iter(newest.iter().map(|chain| chain.range));
        if let (true, Some(last), Some(tail)) = (self.is_continuous(), ranges.last_mut(), self.tail)
        {
            last.to = last.to.max(tail.point);
        }
        let (marks, archived) = (&timeline.marks, ranges.last().map_or(0, |last| last.to.revision));
        let missing = marks.get(marks.partition_point(|it| it.point.revision <= archived));
        let lag_seconds = missing.map_or(0, |it| now_ms.saturating_sub(it.point.time_ms) / 1_000);
        let error = self.log_error.clone().or(self.snapshot_error.clone());
        (!self.url.is_empty()).then(|| ArchiveStatus {
            url: self.url.clone(),
            ranges,
            lag_seconds,
            error,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::StateHash;

    #[test]
    fn the_timeline_is_bounded_and_keeps_every_recent_mark() {
        let (mut timeline, marks) = (Timeline::default(), 864_000);
        for index in 1..=marks {
            timeline.push(TimelineMark {
                point: Point { index, revision: index, time_ms: 100 * index },
                hash: StateHash::EMPTY,
            });
        }
        assert!(timeline.marks.len() <= MARKS_MAX);
        assert_eq!(timeline.within(marks - 16_199..=marks).len(), 16_200);
        let progress = Progress { url: "s3://b".to_owned(), ..Progress::default() };
        assert_eq!(progress.status(&timeline, 100 * marks).unwrap().lag_seconds, 86_399);
    }
}
