//! The log's size limits and tuning options.

/// The log's size limits and tuning options.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogOptions {
    /// The size of each segment of a new log, unless its disk is small.
    pub segment_bytes: usize,
    /// The size of the recent entries that are cached for replication and apply. Entries that are
    /// not yet readable on disk are kept even beyond this limit.
    pub tail_bytes_max: usize,
    /// The maximum size of the entries that are appended but not yet durable. Further appends wait.
    /// A single append may exceed the limit when nothing else is queued.
    pub queue_bytes_max: usize,
    /// The maximum size of the entries that a limited read returns, unless its first entry alone is
    /// larger.
    pub read_bytes_max: usize,
    /// The maximum size of the entries that are written with one sync, unless the first alone is
    /// larger. It bounds the writer's memory, and the time in which it shows no progress.
    pub batch_bytes_max: usize,
}

impl Default for LogOptions {
    fn default() -> Self {
        Self {
            segment_bytes: 4 << 20,
            tail_bytes_max: 16 << 20,
            queue_bytes_max: 64 << 20,
            read_bytes_max: 1 << 20,
            batch_bytes_max: 8 << 20,
        }
    }
}
