//! The journal: it makes a write durable with a single wait for the disk.
//!
//! A transaction of LMDB waits for the disk twice (for its pages, and for the meta page), and
//! LMDB's file grows, which makes the file system write records of its own. So a write that
//! somebody waits for goes to a file whose blocks already exist: one write in place, which returns
//! when it is on the disk. The checkpointer later moves many writes at a time into the tables.
//! Until then they are readable from memory.
//!
//! ```text
//! log/journal.0  log/journal.1     two segments, made of filling blocks, written in turn
//!   header | record | record | ... | what an earlier turn left
//! ```
//!
//! What must stay true:
//!
//! - A record begins a new block, so no write touches a block that holds acknowledged data.
//! - One record is written at a time. So the number of a record says that all records before it are
//!   on the disk.
//! - Every block is whole at all times and names its record (`block`). So damage can be told from
//!   an interrupted write, which leaves older blocks among its own.
//! - A segment is overwritten only when the tables durably hold everything in it. The tables record
//!   (`JournalRecord`) which journal record they have taken in last and where the next one goes;
//!   after an orderly end, that there is no next one.
//! - A batch that goes directly to the tables uses up a record number, and an empty record follows
//!   it. So tables that fall back to an earlier transaction always leave a gap in the numbers.
//! - Every open draws a new salt, which each block carries and no client can know. So neither a
//!   record of an earlier run nor a value that imitates one is taken for a record.
//!
//! On failure: a failed write or sync is final, as everywhere in the log. When damage is found
//! while the log is opened, everything behind it is lost. The log then remembers that it lost
//! acknowledged writes (`LostRecord`) until it is told that the node has them again.
//!
//! What the journal cannot detect: when all blocks of the last record are old ones (the disk
//! reported a write that it did not make, or the file was put back from an older copy), the record
//! looks as if it had never been written. The leader that received the acknowledgement can tell.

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
    /// Where the next record goes.
    position: JournalPosition,
    /// Blocks of each segment.
    blocks: usize,
    salt: u64,
    /// The number of the last record.
    sequence: u64,
    buffer: AlignedBuffer,
}

impl Journal {
    /// Opens the segments in `directory`, making those that are not there or have another size,
    /// or all of them `anew`; nothing in them is needed any more.
    /// `segment_bytes` comes from [`segment_bytes`]; 0 means no journal at all: no record fits.
    pub(super) fn create(
        directory: &Path,
        segment_bytes: usize,
        salt: u64,
        sequence: u64,
        anew: bool,
    ) -> Result<Self, StorageError> {
        let mut segments = Vec::new();
        for number in 0..SEGMENTS {
            let path = segment_path(directory, number);
            match segment_bytes {
                0 => durable_file::remove(&path)?,
                _ => segments.push(Segment::open(path, number, segment_bytes, salt, anew)?),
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

    /// Where the next record goes, if it fits.
    pub(super) fn position(&self) -> JournalPosition {
        self.position
    }

    /// Whether the record fits a segment at all.
    pub(super) fn takes(&self, record: &Record) -> bool {
        FIRST_BLOCK as usize + record.blocks() <= self.blocks
    }

    /// Whether the record fits what is left of the segment being written.
    pub(super) fn has_room(&self, record: &Record) -> bool {
        self.position.block as usize + record.blocks() <= self.blocks
    }

    /// Uses up the next record number, for writes that go directly to the tables.
    pub(super) fn skip_record(&mut self) {
        self.sequence += 1;
    }

    /// Goes on in the other segment. The tables hold all that is in it.
    pub(super) fn switch(&mut self) {
        self.position = self.position.other_segment();
    }

    /// Writes the record, which has room, and returns when it is on the disk.
    /// When this fails nobody knows what is there.
    pub(super) fn write(&mut self, record: &Record) -> Result<(), StorageError> {
        let blocks = record.encode(&mut self.buffer, self.salt, self.sequence + 1);
        let segment = &self.segments[self.position.segment as usize];
        segment.write(blocks, self.position.block as usize)?;
        self.position = self.position.plus(record.blocks());
        self.sequence += 1;
        Ok(())
    }
}

/// The bytes of a segment when so many are asked for: whole blocks, room for its header and a
/// record. 0 stays 0.
pub(super) fn segment_bytes(asked: usize) -> usize {
    match asked {
        0 => 0,
        asked => asked.next_multiple_of(BLOCK_BYTES).max(2 * BLOCK_BYTES),
    }
}

#[cfg(test)]
mod tests;
