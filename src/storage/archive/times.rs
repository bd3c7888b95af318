//! Finds a time among log entries, by the leader's clock that their commands carry. Pure.
//!
//! The marks in an archive say when one member applied an entry. After a restart or an outage, that
//! can be long after the write.

use crate::types::command::wall_time_ms;
use crate::types::entry_commands::commands_of;
use crate::types::{LogEntry, LogEntryPayload};

/// The clocks of two leaders may differ by this much.
pub const SKEW_MAX_MS: u64 = 1_000;

/// Returns when an entry was proposed. Only commands of format 5 and later have a time.
pub fn time_of(entry: &LogEntry) -> Option<u64> {
    let LogEntryPayload::Commands(commands) = &entry.payload else { return None };
    wall_time_ms(commands_of(commands).next()?.ok()?)
}

/// Returns the index and the time of the last of the leading entries that precede `time_ms`.
pub(super) fn last_before(entries: &[LogEntry], time_ms: u64) -> Option<(u64, u64)> {
    let timed = |it: &LogEntry| Some((it.log_id.index, time_of(it).filter(|it| *it < time_ms)?));
    entries.iter().filter(has_commands).map_while(timed).last()
}

pub fn has_commands(entry: &&LogEntry) -> bool {
    matches!(entry.payload, LogEntryPayload::Commands(_))
}

/// Returns whether a clock that had passed `time_ms` went back before it, given its later readings.
pub fn went_back(mut later: impl Iterator<Item = u64>, time_ms: u64) -> bool {
    later.any(|it| it.saturating_add(SKEW_MAX_MS) < time_ms)
}
