//! The log's size limits and tuning options.

use std::time::Duration;

/// The log's size limits and tuning options.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogOptions {
    /// The size of each segment of a new log, unless its disk is small.
    pub segment_bytes: usize,
    /// In format 2, the maximum size of the environment, in bytes of address space. When it is full
    /// the node stops, and can be restarted with a larger map.
    pub map_bytes: u64,
    /// The size of the recent entries that are cached for replication and apply. Entries that are
    /// not yet readable on disk are kept even beyond this limit.
    pub tail_bytes_max: usize,
    /// The maximum size of the entries that are appended but not yet durable. Further appends wait.
    /// A single append may exceed the limit when nothing else is queued.
    pub queue_bytes_max: usize,
    /// The maximum size of the entries that a limited read returns, unless its first entry alone is
    /// larger.
    pub read_bytes_max: usize,
    /// This and the following options apply to format 2 only.
    ///
    /// The size of each of the journal's two segments, which are created when the log is first
    /// opened. When both are full, writes wait for a checkpoint. With 0 there is no journal, and
    /// every batch is an LMDB transaction.
    pub journal_segment_bytes: usize,
    /// A checkpoint starts after this many bytes have been journaled. Its sync delays writes to the
    /// journal, so a larger value means longer pauses (ADR 0039).
    pub checkpoint_bytes: usize,
    /// A checkpoint also starts after this long without a write, but at most once in ten times this
    /// duration.
    pub checkpoint_when_idle_for: Duration,
    /// The number of purged entries that one transaction deletes. It is raised to twice the number
    /// of entries that the transaction appends, so that purging keeps up.
    pub purge_entries_per_commit: u64,
}

impl Default for LogOptions {
    fn default() -> Self {
        Self {
            segment_bytes: 4 << 20,
            map_bytes: 64 << 30,
            tail_bytes_max: 16 << 20,
            queue_bytes_max: 64 << 20,
            read_bytes_max: 1 << 20,
            journal_segment_bytes: 8 << 20,
            checkpoint_bytes: 1 << 20,
            checkpoint_when_idle_for: Duration::from_millis(500),
            purge_entries_per_commit: 1024,
        }
    }
}
