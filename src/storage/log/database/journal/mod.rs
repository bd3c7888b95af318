//! The journal, which makes a write durable with a single sync.
//!
//! An LMDB commit syncs twice, once for its pages and once for the meta page. Its file also grows,
//! which makes the file system write metadata. So a write that a caller waits for goes to a
//! preallocated file instead, as one synchronous write in place. The checkpointer later moves many
//! writes at a time into the tables. Until then they are read from memory.
//!
//! ```text
//! log/journal.0  log/journal.1     two segments of filler blocks, written alternately
//!   header | record | record | ... | stale blocks from earlier use
//! ```
//!
//! # Invariants
//!
//! - Each record starts a new block, so no write touches a block that holds acknowledged data.
//! - Records are written one at a time, so each record proves that all earlier ones were durable.
//! - Every block is valid at all times and carries its record's number (see `block`). This
//!   distinguishes corruption from a torn write, which leaves stale blocks among the new ones.
//! - A segment is overwritten only once all of its records are durable in the tables. The tables
//!   store the number of the last checkpointed record and the position of the next
//!   (`JournalRecord`). After a clean shutdown they store that there is no next record.
//! - A batch that goes directly to the tables consumes a record number, and an empty record follows
//!   it. So tables that revert to an earlier transaction always leave a gap in the numbers.
//! - Every open draws a new salt, which each block carries and no client can know. So neither a
//!   record of an earlier run nor a value that imitates a record is mistaken for one.
//!
//! # On failure
//!
//! A failed write or sync is fatal, as everywhere in the log. If corruption is found when the log
//! is opened, everything after it is lost. The log then records that it lost acknowledged writes
//! (`LostRecord`) until the node has received them again.
//!
//! The journal cannot detect the loss of the last record if all of its blocks are stale. This
//! happens when the disk drops a write that it has confirmed, or the file is restored from an older
//! copy. The record then looks as if it had never been written. Only the leader that received the
//! acknowledgement can detect this.

#[cfg(fuzzing)]
pub(in crate::storage::log) mod fuzzing;
mod position;

mod recovery;
mod segment;

use std::path::Path;

pub(super) use self::position::JournalPosition;
use self::position::{FIRST_BLOCK, SEGMENTS, segment_path};
pub(super) use self::recovery::{Replay, later_run, replay};
use self::segment::Segment;
use crate::storage::log::block::{AlignedBuffer, BLOCK_BYTES};
use crate::storage::log::record::Record;
use crate::storage::{StorageError, durable_file};

/// The segments of one log, open for writing.
#[derive(Debug)]
pub(super) struct Journal {
    segments: Vec<Segment>,
    /// The position of the next record.
    position: JournalPosition,
    /// The number of blocks in each segment.
    blocks: usize,
    salt: u64,
    /// The number of the last record.
    sequence: u64,
    buffer: AlignedBuffer,
}

impl Journal {
    /// Opens the segments in `directory`, whose records must no longer be needed. Recreates those
    /// that are missing or have another size, or all of them if `recreate` is set.
    ///
    /// `segment_bytes` comes from [`segment_bytes`]. A size of 0 disables the journal, because no
    /// record fits.
    pub(super) fn create(
        directory: &Path,
        segment_bytes: usize,
        salt: u64,
        sequence: u64,
        recreate: bool,
    ) -> Result<Self, StorageError> {
        let mut segments = Vec::new();
        for number in 0..SEGMENTS {
            let path = segment_path(directory, number);
            match segment_bytes {
                0 => durable_file::remove(&path)?,
                _ => segments.push(Segment::open(path, number, segment_bytes, salt, recreate)?),
            }
        }
        Ok(Self {
            segments,
            position: JournalPosition::FIRST,
            blocks: segment_bytes / BLOCK_BYTES,
            salt,
            sequence,
            buffer: AlignedBuffer::default(),
        })
    }

    /// The number of the last record.
    pub(super) fn sequence(&self) -> u64 {
        self.sequence
    }

    /// The position of the next record, if it fits in the current segment.
    pub(super) fn position(&self) -> JournalPosition {
        self.position
    }

    /// Returns whether the record fits in an empty segment.
    pub(super) fn fits_in_empty_segment(&self, record: &Record) -> bool {
        FIRST_BLOCK as usize + record.blocks() <= self.blocks
    }

    /// Returns whether the record fits in the rest of the current segment.
    pub(super) fn fits_in_current_segment(&self, record: &Record) -> bool {
        self.position.block as usize + record.blocks() <= self.blocks
    }

    /// Consumes the next record number, for writes that go directly to the tables.
    pub(super) fn skip_record(&mut self) {
        self.sequence += 1;
    }

    /// Switches to the other segment. All of its records must be in the tables.
    pub(super) fn switch(&mut self) {
        self.position = self.position.other_segment();
    }

    /// Writes a record that fits in the current segment. Durable on return. After a failure the
    /// outcome is unknown.
    pub(super) fn write(&mut self, record: &Record) -> Result<(), StorageError> {
        let blocks = record.encode(&mut self.buffer, self.salt, self.sequence + 1);
        let segment = &self.segments[self.position.segment as usize];
        segment.write(blocks, self.position.block as usize)?;
        self.position = self.position.plus(record.blocks());
        self.sequence += 1;
        Ok(())
    }
}

/// Rounds a requested segment size up to whole blocks, and to at least a header and one record. A
/// size of 0 stays 0.
pub(super) fn segment_bytes(requested: usize) -> usize {
    match requested {
        0 => 0,
        requested => requested.next_multiple_of(BLOCK_BYTES).max(2 * BLOCK_BYTES),
    }
}

#[cfg(test)]
mod tests;
