//! Reads the records of a decompressed chunk.

use super::format::RECORD_HEADER_BYTES;
use crate::storage::error::SnapshotError;
use crate::storage::layout::Table;

/// A record's key and value.
pub(crate) type Record<'a> = (&'a [u8], &'a [u8]);

/// A sequence of chunks, from a file or from a stream.
pub(crate) trait Chunks {
    /// Returns the next chunk, verified and decompressed, or `None` after the last.
    fn next_chunk(&mut self) -> Result<Option<Chunk<'_>>, SnapshotError>;
}

/// Records of one table.
#[derive(Clone, Copy)]
pub(crate) struct Chunk<'a> {
    pub(crate) table: Table,

    /// The chunk's number in the file, counted from 0.
    number: u64,
    raw: &'a [u8],
}

impl<'a> Chunk<'a> {
    /// Wraps the decompressed records `raw` of chunk `number`.
    pub(super) fn new(table: Table, number: u64, raw: &'a [u8]) -> Self {
        Self { table, number, raw }
    }

    /// Returns the next record's key and value, or `None` after the last.
    pub(crate) fn next_record(&mut self) -> Result<Option<Record<'a>>, SnapshotError> {
        if self.raw.is_empty() {
            return Ok(None);
        }
        let split = |bytes: &'a [u8], at: usize| {
            let cut = "a record is truncated";
            let error = SnapshotError::CorruptChunk { chunk: self.number, reason: cut };
            bytes.split_at_checked(at).ok_or(error)
        };
        let (lengths, rest) = split(self.raw, RECORD_HEADER_BYTES)?;
        let [a, b, c, d, e, f] = *lengths.first_chunk().expect("it has just been split off");
        let (key, rest) = split(rest, u16::from_be_bytes([a, b]).into())?;
        let (value, rest) = split(rest, u32::from_be_bytes([c, d, e, f]) as usize)?;
        self.raw = rest;
        Ok(Some((key, value)))
    }
}
