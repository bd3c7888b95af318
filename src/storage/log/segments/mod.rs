//! Log formats 3 and 4: one stream of blocks, stored in a numbered series of files.
//!
//! ```text
//! segment.7            segment.8            segment.9            segment.10
//! | purged | record | record     | record | stale blocks       | stale blocks       |
//!          ^ start                        ^ end
//! ```
//!
//! A *position* counts blocks from the beginning of the stream. A record has the position of its
//! first block as its number, and may span segments. A purged segment is renamed to the end of the
//! series; its blocks then carry lower positions than the ones they are at, and count as stale.
//!
//! Invariants:
//! - Each record starts a new block, so no write touches acknowledged data.
//! - Records are written one at a time, so each proves that all earlier ones were durable.
//! - The segments of a record and of the block after it exist durably before it is written. So a
//!   missing file always means corruption.
//! - Every block after the end is *blank*: it is valid, and its sectors are stamped with another
//!   position (see `block`). So a torn write leaves such a stamp. Every open restores this.
//! - A segment is reused only once the control file records that the log starts after it, and only
//!   if all its records are stamped. In format 3, which release 0.4 reads, none is.
//! - Every open increments the salt, which makes the blocks of an abandoned record stale.
//!
//! A last write that the disk confirmed and then lost looks like one that was never made. Only the
//! leader that received the acknowledgement can detect it.

mod control;
mod file;
mod index;
mod recovery;
mod series;
mod writer;

pub(super) use control::check_format;
pub(super) use file::{CONTROL_FILES, is_block_damage};
pub(in crate::storage) use file::{exist, remove_all};
#[cfg(fuzzing)]
pub(super) use index::fuzz_body;
pub(super) use series::{PlannedRead, Segments, size_on};
pub(super) use writer::SegmentWriter;
