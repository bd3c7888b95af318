//! The way of a change: applied in memory, flushed to the disk, compacted.

pub(crate) mod apply;
pub(crate) mod compaction;
pub(crate) mod flusher;
