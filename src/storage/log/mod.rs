//! The replicated log on the disk: what a node acknowledged, it finds here again.
//!
//! ```text
//!   append, truncate, purge, vote          reads
//!            |                               |
//!            v                               v
//!   shared:  queue  +  tail (entries in memory: all that the disk lacks, and recent ones)
//!            |                               |
//!            v  one OS thread                |  entries before the tail
//!   writer:  everything queued in one record, one sync, then all callbacks
//!            |                               |
//!            v                               v
//!   segments: a numbered series of files, which are reused after a purge
//! ```
//!
//! The vote is in two small files beside them. Until an upgrade is finished, `database` takes the place
//! of `segments`.
//!
//! Reading order: `options`, `write`, `entry_layout`, `record` and `block` (the bytes), `segments`,
//! `vote`, `tail`, `log_core` (what every method changes under one lock), `writer`, `running` (opening
//! it all), `reader`, `store` (the handle), `raft` (openraft's trait).
//!
//! What holds, whatever happens:
//!
//! - **Order.** Everything that writes is applied in the order it was asked for. The order is that
//!   of taking the one lock, under which memory and queue change together.
//! - **Readable at once, acknowledged late.** An entry is readable when `append` returns, and its
//!   callback runs only after the write that holds it returned from its sync.
//! - **No holes.** An append that does not follow the last entry is refused, and a read that finds
//!   an entry missing between two others is an error, never a shorter answer.
//! - **Purging is one small record.** It is durable before the entries it covers are deleted;
//!   entries at or below it are never read again.
//! - **Failure is final.** After a failed write or sync nobody knows what the disk holds, so the
//!   store reports to its [`FatalSink`](super::FatalSink), fails every callback, and refuses all later writes. A
//!   fresh process reads what is there; everything acknowledged is.
//! - **Damage is never taken for an end.** What is whole before a damaged record
//!   counts; the log remembers durably that it lost something acknowledged ([`LogStore::lost`])
//!   until it is told that the node has it again. Anything else that must be there and is not, or
//!   is not what was written, is refused by name; whoever has a state can make a log behind it
//!   (`rebuild`).
//! - **What was applied is never cut off**: such a truncation fails, and failure is final.
//!
//! `save_committed` never waits for the disk: the index rides on the next write. After a
//! crash it may be old, which costs a longer replay and nothing else.

mod block;
mod database;
mod entry_layout;
#[cfg(fuzzing)]
pub mod fuzzing;
mod log_core;
mod options;
mod raft;
mod reader;
mod rebuild;
mod record;
mod recovered;
mod running;
mod segments;
mod stats;
mod store;
mod tail;
mod vote;
mod write;
mod writer;

use std::path::Path;

pub(super) use database::{LogBuilder, reset};
pub use options::LogOptions;
pub use reader::LogReader;
pub(crate) use rebuild::{is_log_damage, rebuild};
pub use recovered::LostRecord;
pub use stats::LogStats;
pub use store::LogStore;
pub(super) use vote::FILES as VOTE_FILES;

use super::StorageError;

/// Returns the most space that the log in `directory` needs beside its entries: the journal of format 2,
/// or the segments that are partly used or created in advance.
pub(super) fn overhead_bytes(directory: &Path, disk_bytes: u64) -> u64 {
    let LogOptions { segment_bytes, journal_segment_bytes, .. } = LogOptions::default();
    if directory.join(super::names::DATABASE).exists() {
        2 * journal_segment_bytes as u64
    } else {
        4 * segments::size_on(disk_bytes, segment_bytes)
    }
}

/// Fails if a file of the closed log has a newer format. Changes nothing.
pub(super) fn check_formats(directory: &Path) -> Result<(), StorageError> {
    segments::check_format(directory)?;
    database::check_formats(directory)
}
