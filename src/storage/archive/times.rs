//! Finds the log index at a time, by the leader's clock that commands carry.
//!
//! The times in the names of objects only select which objects are read. Commands before format 5
//! have no time. Their marks say when one member applied them, which can be long after the write.
//! So a time among them is refused, unless no revision lies between the marks around it.

use std::collections::BTreeSet;

use super::{Archive, ArchiveError, Catalog, LogName, LogObject, Name, Target};
use crate::machine::times::{DOUBT_MS, SKEW_MAX_MS, Stamp, Unknown, count_before};
use crate::types::archive::Point;
use crate::types::command::wall_time_ms;
use crate::types::entry_commands::commands_of;
use crate::types::{LogCommand, LogEntry, LogEntryPayload};

/// How many objects on each side of a selected one are read too, as evidence of the clocks.
const NEIGHBOURS: usize = 4;

/// What the objects that were read say about one time. Pure.
#[derive(Default)]
struct Evidence {
    time_ms: u64,
    /// Their positions are log indexes.
    stamps: Vec<Stamp>,
    /// For each stamp, the quiet entries before it.
    quiet_before: Vec<Quiet>,
    /// The quiet entries up to the last that was read.
    quiet: Quiet,
    /// The marks and the snapshots.
    points: BTreeSet<Point>,
}

/// The entries after `from`, up to and including `to`, are known to have no commands.
#[derive(Clone, Copy, Default)]
struct Quiet {
    from: u64,
    to: u64,
}

/// Returns when an entry was proposed. Only commands of format 5 and later have a time.
pub fn time_of(entry: &LogEntry) -> Option<u64> {
    wall_time_ms(first_command(entry)?)
}

/// Returns the replicated time of an entry that has commands.
pub fn replicated_time_of(entry: &LogEntry) -> Option<u64> {
    Some(LogCommand::decode(first_command(entry)?).ok()?.0.leader_time_ms)
}

pub fn has_commands(entry: &&LogEntry) -> bool {
    matches!(entry.payload, LogEntryPayload::Commands(_))
}

fn first_command(entry: &LogEntry) -> Option<&[u8]> {
    let LogEntryPayload::Commands(commands) = &entry.payload else { return None };
    commands_of(commands).next()?.ok()
}

impl Archive {
    /// Returns the last entry before the first command that was proposed at or after `time_ms`. If the
    /// archive ends before that time, it may lack writes, so the result is past its end too.
    pub(super) async fn entry_at(
        &self,
        catalog: &Catalog,
        time_ms: u64,
    ) -> Result<Target, ArchiveError> {
        let points = catalog.snapshots.iter().copied().collect();
        let (mut evidence, mut damage) =
            (Evidence { time_ms, points, ..Evidence::default() }, None);
        for log in select(catalog, time_ms) {
            match self.get::<LogObject>(Name::Log(log)).await {
                Ok((object, _)) => evidence.add(&object),
                // It matters only if the time cannot be found without it.
                Err(error @ ArchiveError::Damaged { .. }) => {
                    evidence.skip_to(log.last);
                    damage.get_or_insert(error);
                }
                Err(error) => return Err(error),
            }
        }
        evidence.skip_to(catalog.snapshots.last().map_or(0, |it| it.index));
        evidence.conclude(catalog, crate::clock::wall_ms()).map_err(|error| damage.unwrap_or(error))
    }
}

/// Returns the objects in which the clock passes the time or steps back near it, and the last ones.
fn select(catalog: &Catalog, time_ms: u64) -> BTreeSet<LogName> {
    let (logs, mut selected, mut previous) = (&catalog.logs, BTreeSet::new(), Point::default());
    let mut add = |after: Point, last: usize| {
        let first = logs.partition_point(|(log, _)| log.last <= after.index).min(last);
        let range = first.saturating_sub(NEIGHBOURS)..logs.len().min(last + 1 + NEIGHBOURS);
        selected.extend(logs[range].iter().map(|(log, _)| *log));
    };
    // An object without a mark repeats an earlier point.
    for (at, (log, _)) in logs.iter().enumerate().filter(|(_, (it, _))| it.first <= it.point.index)
    {
        let (old, new) = (previous.time_ms, log.point.time_ms);
        let is_near =
            (new.saturating_sub(DOUBT_MS)..old.saturating_add(DOUBT_MS)).contains(&time_ms);
        if (old..new).contains(&time_ms) || is_near && new.saturating_add(SKEW_MAX_MS) < old {
            add(previous, at);
        }
        previous = log.point;
    }
    add(previous, logs.len());
    selected
}

impl Evidence {
    /// Objects must be added in the order of their last entries.
    fn add(&mut self, object: &LogObject) {
        self.points.extend(object.marks.iter().map(|mark| mark.point));
        let read = self.quiet.to;
        for entry in object.entries.iter().filter(|entry| entry.log_id.index > read) {
            let index = entry.log_id.index;
            self.skip_to(index - 1);
            if let Some((wall_ms, replicated_ms)) = time_of(entry).zip(replicated_time_of(entry)) {
                let reached_ms = self.stamps.last().map_or(0, |last| last.replicated_ms);
                self.push(Stamp::new(
                    index,
                    entry.log_id.term,
                    wall_ms,
                    replicated_ms.max(reached_ms),
                ));
            }
            match has_commands(&entry) {
                true => self.skip_to(index),
                false => self.quiet.to = index,
            }
        }
    }

    /// Passes over entries that may have commands.
    fn skip_to(&mut self, index: u64) {
        if self.quiet.to < index {
            self.quiet = Quiet { from: index, to: index };
        }
    }

    /// Keeps about one stamp for each second, but none that spans the time.
    fn push(&mut self, stamp: Stamp) {
        let is_before = stamp.last_ms < self.time_ms;
        match self.stamps.last_mut() {
            Some(last)
                if last.shares_period(&stamp, 1_000)
                    && is_before == (last.last_ms < self.time_ms) =>
            {
                *last = last.through(stamp);
            }
            _ => {
                self.stamps.push(stamp);
                self.quiet_before.push(self.quiet);
            }
        }
    }

    fn conclude(&self, catalog: &Catalog, now_ms: u64) -> Result<Target, ArchiveError> {
        let found = count_before(&self.stamps, self.time_ms, now_ms);
        let (Ok(count) | Err(Unknown::Inside(count) | Unknown::Jump(count))) = found;
        let (before, quiet) =
            (self.stamps[..count].last(), *self.quiet_before.get(count).unwrap_or(&self.quiet));
        let certain = before.map_or(0, |it| it.position);
        let precedes =
            |it: &&Point| it.index <= certain || it.index <= quiet.to && it.time_ms <= self.time_ms;
        let low = self.points.iter().rfind(precedes).copied();
        let high = self.points.iter().find(|it| !precedes(it)).copied();
        let refused = |reason: String| {
            let nearest = low.or(catalog.snapshots.first().copied());
            Err(ArchiveError::Unreachable { reason, nearest })
        };
        let is_end = count == self.stamps.len() && high.is_none();
        let entry = |index, time_ms: u64| {
            let index = if is_end && time_ms < self.time_ms { u64::MAX } else { index };
            Ok(Target::Entry { index, time_ms: time_ms.min(self.time_ms) })
        };
        match (before, low, high) {
            _ if found.is_err() => refused(format!(
                "that time is ambiguous, because a leader's clock jumped after revision {}; give a revision instead",
                low.or(high).map_or(0, |it| it.revision)
            )),
            (Some(before), ..) if certain >= quiet.from => {
                entry(quiet.to, before.last_ms.saturating_add(1))
            }
            (_, Some(low), _) if low.index >= quiet.from => entry(quiet.to, low.time_ms),
            (_, Some(low), Some(high)) if low.revision == high.revision => {
                entry(low.index, low.time_ms)
            }
            (_, Some(low), Some(high)) => {
                let cause = match catalog.path(low.index).any(|log| log.last >= high.index) {
                    true => "writes from before the upgrade to 0.5 have no time in the log",
                    false => "the archive has a gap there",
                };
                refused(format!(
                    "that time is between revision {} and revision {}, and {cause}; give a revision instead",
                    low.revision, high.revision
                ))
            }
            (_, Some(_), None) => {
                refused("the last writes have no time; give a revision instead".to_owned())
            }
            (_, None, _) => refused("the archive has no snapshot that early".to_owned()),
        }
    }
}
