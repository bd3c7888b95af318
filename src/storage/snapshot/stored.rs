//! One chunk as it is stored in a file. It is always checked, and unpacked only on request.

use std::io::{self, Read};

use bytes::{Buf as _, Bytes};

use super::chunk::{Chunk, Chunks};
use super::format::{CHUNK_HEADER_BYTES, ChunkHeader, checksum};
use crate::storage::error::SnapshotError;
use crate::storage::layout::Table;

/// A chunk of a file, with the buffer for the next one.
#[derive(Debug)]
pub(crate) struct StoredChunk {
    number: u64,

    head: [u8; CHUNK_HEADER_BYTES],
    header: ChunkHeader,
    expected: u32,
    bytes: Vec<u8>,
}

impl StoredChunk {
    /// Nothing yet.
    pub(super) fn empty() -> Self {
        Self {
            number: 0,

            head: [0; CHUNK_HEADER_BYTES],
            header: ChunkHeader::END,
            expected: 0,
            bytes: Vec::new(),
        }
    }

    /// Reads chunk `number`, the next of `input`, in place of this one, and checks it.
    pub(super) fn read(&mut self, input: &mut impl Read, number: u64) -> Result<(), SnapshotError> {
        self.read_head(input, number)?;
        self.read_bytes(input)
    }

    /// Reads what stands before the stored bytes. Nothing is checked before they are read as well.
    pub(super) fn read_head(
        &mut self,
        input: &mut impl Read,
        number: u64,
    ) -> Result<(), SnapshotError> {
        self.number = number;
        read_exact(input, &mut self.head, || place(number))?;
        let decoded = ChunkHeader::decode(&self.head);
        (self.header, self.expected) =
            decoded.ok_or_else(|| self.corrupt("its header is impossible"))?;
        Ok(())
    }

    /// Reads the stored bytes and checks the chunk.
    pub(super) fn read_bytes(&mut self, input: &mut impl Read) -> Result<(), SnapshotError> {
        self.bytes.resize(self.header.stored_bytes as usize, 0);
        read_exact(input, &mut self.bytes, || place(self.number))?;
        if checksum(&self.head, &self.bytes) != self.expected {
            return Err(self.corrupt("its checksum does not match"));
        }
        Ok(())
    }

    /// Whose records it holds; none = the end of the file.
    pub(crate) fn table(&self) -> Option<Table> {
        self.header.table
    }

    /// How many records it holds.
    pub(crate) fn records(&self) -> u32 {
        self.header.records
    }

    /// Bytes of its records.
    pub(crate) fn raw_bytes(&self) -> usize {
        self.header.raw_bytes as usize
    }

    /// Bytes it takes in the file.
    pub(crate) fn file_bytes(&self) -> u64 {
        CHUNK_HEADER_BYTES as u64 + u64::from(self.header.stored_bytes)
    }

    /// Its bytes in the file.
    pub(super) fn parts(&self) -> [&[u8]; 2] {
        [&self.head, &self.bytes]
    }

    /// Its records, unpacked into `raw`.
    pub(crate) fn records_in<'a>(&self, raw: &'a mut Vec<u8>) -> Result<Chunk<'a>, SnapshotError> {
        let table = self.table().ok_or_else(|| self.corrupt("it holds no records"))?;
        self.unpack(raw)?;
        Ok(Chunk::new(table, self.number, raw))
    }

    fn unpack(&self, raw: &mut Vec<u8>) -> Result<(), SnapshotError> {
        raw.resize(self.raw_bytes(), 0);
        let raw_bytes = lz4_flex::block::decompress_into(&self.bytes, raw)
            .map_err(|_| self.corrupt("it does not decompress"))?;
        if raw_bytes != raw.len() {
            return Err(self.corrupt("it decompresses to another length"));
        }
        Ok(())
    }

    /// That it is damaged.
    pub(super) fn corrupt(&self, reason: &'static str) -> SnapshotError {
        SnapshotError::CorruptChunk { chunk: self.number, reason }
    }
}

/// Reads the chunks in pieces of a stream.
pub(crate) struct PieceReader {
    pieces: std::iter::Peekable<std::vec::IntoIter<Bytes>>,
    number: u64,
    stored: StoredChunk,
    raw: Vec<u8>,
}

impl PieceReader {
    pub(crate) fn new(pieces: Vec<Bytes>) -> Self {
        let pieces = pieces.into_iter().peekable();
        Self { pieces, number: 0, stored: StoredChunk::empty(), raw: Vec::new() }
    }
}

impl Chunks for PieceReader {
    fn next_chunk(&mut self) -> Result<Option<Chunk<'_>>, SnapshotError> {
        self.pieces.next_if(Bytes::is_empty);
        let Some(piece) = self.pieces.peek_mut() else { return Ok(None) };
        self.stored.read(&mut piece.reader(), self.number)?;
        self.number += 1;
        self.stored.records_in(&mut self.raw).map(Some)
    }
}

fn place(number: u64) -> String {
    format!("chunk {number}")
}

/// Fills `bytes`; when the input ends before, it is truncated in `place`.
pub(super) fn read_exact(
    input: &mut impl Read,
    bytes: &mut [u8],
    place: impl FnOnce() -> String,
) -> Result<(), SnapshotError> {
    input.read_exact(bytes).map_err(|source| match source.kind() {
        io::ErrorKind::UnexpectedEof => SnapshotError::Truncated { place: place() },
        _ => SnapshotError::Io { action: "read", source },
    })
}
