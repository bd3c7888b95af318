//! Log statistics, for metrics and for deciding what to purge.

use super::log_core::LogCore;
use crate::storage::StorageError;
use crate::storage::environment::disk_space;

/// Statistics of the log at one moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogStats {
    /// The first readable entry, if any.
    pub first_index: Option<u64>,
    /// The last readable entry, if any.
    pub last_index: Option<u64>,
    /// The last purged entry.
    pub purged_index: Option<u64>,
    /// The number of readable entries.
    pub entries: u64,
    /// The number of entries on disk. This excludes entries that are only in memory, and includes
    /// purged ones that are not deleted yet.
    pub disk_entries: u64,
    /// The space that these entries take.
    pub disk_bytes: u64,
    /// The size of the log's files, including space that waits for reuse.
    pub file_bytes: u64,
    /// The size of the log's disk.
    pub limit_bytes: u64,
    /// The number of entries in memory.
    pub tail_entries: usize,
    /// The size of the entries in memory.
    pub tail_bytes: usize,
    /// The size of the entries that are appended but not yet durable.
    pub queued_bytes: usize,
}

pub(super) fn collect(core: &LogCore) -> Result<LogStats, StorageError> {
    let (disk_entries, disk_bytes, file_bytes) = core.segments.sizes();
    let mut stats = LogStats {
        disk_entries,
        disk_bytes,
        file_bytes,
        limit_bytes: disk_space(&core.path)?.total_bytes,
        queued_bytes: core.queued_bytes(),
        ..LogStats::default()
    };
    let state = core.lock();
    stats.purged_index = state.purged.map(|log_id| log_id.index);
    stats.tail_entries = state.tail.len();
    stats.tail_bytes = state.tail.bytes();
    if let Some(last) = state.last.filter(|last| last.index >= state.first_index) {
        stats.first_index = Some(state.first_index);
        stats.last_index = Some(last.index);
        stats.entries = last.index - state.first_index + 1;
    }
    Ok(stats)
}
