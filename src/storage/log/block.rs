//! A self-describing block of a segment.
//!
//! ```text
//! [crc32: u32, over the rest of the block][magic "CFJ2"][salt: u64]
//! [number: u64][ordinal: u32][bytes: u32][last term: u64][last index + 1: u64][body, zeros]
//! ```
//!
//! Integers are little-endian. `number` is the record's number, `ordinal` is the block's index in
//! the record, and `bytes` is the length of the record's whole body. `last` is the log's last entry
//! after the record, or 0 if the log is empty. A block with number 0 belongs to no record. It is a
//! filler in a new segment, or the header of a segment in log format 2.
//!
//! # Invariants
//!
//! - **Every block of a segment is valid at all times.** A segment is created full of filler
//!   blocks, and writing a block leaves either the old or the new one. So an invalid block, such as
//!   zeros or one with a flipped bit, always means corruption.
//! - A block is identified by its header, not by its offset. A misdirected write is detected by its
//!   `number` and `ordinal`.

use crate::storage::field::Field;
use crate::types::LogId;

/// The size of a block, and the alignment of records. It is no smaller than the block of any common
/// file system or disk.
pub(super) const BLOCK_BYTES: usize = 4096;

const CHECKSUM: Field<4> = Field::at(0);
const MAGIC: Field<4> = CHECKSUM.then();
const SALT: Field<8> = MAGIC.then();
const NUMBER: Field<8> = SALT.then();
const ORDINAL: Field<4> = NUMBER.then();
const BYTES: Field<4> = ORDINAL.then();
const LAST_TERM: Field<8> = BYTES.then();
const LAST_END: Field<8> = LAST_TERM.then();

/// The length of a block's header.
pub(super) const HEADER_BYTES: usize = LAST_END.end();
/// The number of bytes of a record's body that fit in one block.
pub(super) const BODY_BYTES: usize = BLOCK_BYTES - HEADER_BYTES;

/// The magic number of this format.
pub(super) const CFJ2: [u8; 4] = *b"CFJ2";

/// The header of a block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Header {
    /// A random number chosen when the journal was started. No client can know it.
    pub(super) salt: u64,
    /// The record's number, or 0 if the block belongs to no record.
    pub(super) number: u64,
    /// The block's index in the record. In a segment's header, the number of the segment.
    pub(super) ordinal: u32,
    /// The length of the record's body.
    pub(super) bytes: u32,
    /// The log's last entry after this record.
    pub(super) last: Option<LogId>,
}

impl Header {
    /// Returns the number of blocks in the record.
    pub(super) fn blocks(&self) -> usize {
        blocks_of(self.bytes as usize)
    }
}

/// Returns the number of blocks that a body needs, which is at least one.
pub(super) fn blocks_of(body_bytes: usize) -> usize {
    body_bytes.div_ceil(BODY_BYTES).max(1)
}

/// A decoded block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Block<'bytes> {
    /// A valid block, with its part of the body and any padding.
    Valid(Header, &'bytes [u8]),
    /// The length, the magic number or the checksum is wrong.
    Damaged,
}

/// Decodes and verifies a block.
pub(super) fn read(block: &[u8]) -> Block<'_> {
    if block.len() != BLOCK_BYTES || MAGIC.of(block) != CFJ2 {
        return Block::Damaged;
    }
    let (short, long) = (
        |field: Field<4>| u32::from_le_bytes(field.of(block)),
        |field: Field<8>| u64::from_le_bytes(field.of(block)),
    );
    if short(CHECKSUM) != crc32fast::hash(&block[CHECKSUM.end()..]) {
        return Block::Damaged;
    }
    let last = long(LAST_END).checked_sub(1).map(|index| LogId { term: long(LAST_TERM), index });
    let header = Header {
        salt: long(SALT),
        number: long(NUMBER),
        ordinal: short(ORDINAL),
        bytes: short(BYTES),
        last,
    };
    Block::Valid(header, &block[HEADER_BYTES..])
}

/// Writes the header and the checksum into `block`, which already holds its body.
pub(super) fn seal(block: &mut [u8], header: &Header) {
    let (term, end) = header.last.map_or((0, 0), |last| (last.term, last.index + 1));
    MAGIC.put(block, CFJ2);
    SALT.put(block, header.salt.to_le_bytes());
    NUMBER.put(block, header.number.to_le_bytes());
    ORDINAL.put(block, header.ordinal.to_le_bytes());
    BYTES.put(block, header.bytes.to_le_bytes());
    LAST_TERM.put(block, term.to_le_bytes());
    LAST_END.put(block, end.to_le_bytes());
    let checksum = crc32fast::hash(&block[CHECKSUM.end()..]);
    CHECKSUM.put(block, checksum.to_le_bytes());
}

/// Returns `bytes` of filler blocks.
pub(super) fn fillers(bytes: usize, salt: u64) -> Vec<u8> {
    let mut block = vec![0; BLOCK_BYTES];
    seal(&mut block, &Header { salt, number: 0, ordinal: 0, bytes: 0, last: None });
    block.repeat(bytes / BLOCK_BYTES)
}

/// The flag that opens a file for direct I/O, which needs an [`AlignedBuffer`].
#[cfg(target_os = "linux")]
pub(super) const DIRECT: i32 = libc::O_DIRECT;
#[cfg(not(target_os = "linux"))]
pub(super) const DIRECT: i32 = 0;

/// A buffer of whole blocks that is aligned to the block size.
#[derive(Debug, Default)]
pub(super) struct AlignedBuffer {
    bytes: Vec<u8>,
}

impl AlignedBuffer {
    /// Returns the first `blocks` blocks. They keep their contents unless the buffer must grow.
    pub(super) fn blocks(&mut self, blocks: usize) -> &mut [u8] {
        let length = blocks * BLOCK_BYTES;
        if self.bytes.len() < length + BLOCK_BYTES {
            self.bytes = vec![0; length + BLOCK_BYTES];
        }
        let start = self.bytes.as_ptr().align_offset(BLOCK_BYTES);
        &mut self.bytes[start..start + length]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEADER: Header = Header {
        salt: 0x0102_0304_0506_0708,
        number: 9,
        ordinal: 1,
        bytes: 5000,
        last: Some(LogId { term: 3, index: 299 }),
    };

    #[test]
    fn the_bytes_of_a_block_are_pinned() {
        let mut block = vec![7; BLOCK_BYTES];
        seal(&mut block, &HEADER);
        assert_eq!(block[..8], [&0xF88A_8CE6_u32.to_le_bytes()[..], b"CFJ2"].concat());
        assert_eq!(block[8..24], [8, 7, 6, 5, 4, 3, 2, 1, 9, 0, 0, 0, 0, 0, 0, 0]);
        assert_eq!(block[24..32], [1, 0, 0, 0, 0x88, 0x13, 0, 0]);
        assert_eq!(block[32..48], [3, 0, 0, 0, 0, 0, 0, 0, 44, 1, 0, 0, 0, 0, 0, 0]);
        assert_eq!(read(&block), Block::Valid(HEADER, &block[HEADER_BYTES..]));
        assert_eq!(HEADER.blocks(), 2);
    }

    #[test]
    fn a_flipped_zeroed_or_truncated_block_is_corrupt() {
        let mut block = vec![7; BLOCK_BYTES];
        seal(&mut block, &HEADER);
        let (header, body) = (0..HEADER_BYTES * 8, HEADER_BYTES * 8..BLOCK_BYTES * 8);
        for bit in header.chain(body.step_by(13)) {
            block[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(read(&block), Block::Damaged, "bit {bit}");
            block[bit / 8] ^= 1 << (bit % 8);
        }
        assert_eq!(read(&block[..BLOCK_BYTES - 1]), Block::Damaged);
        assert_eq!(read(&[0; BLOCK_BYTES]), Block::Damaged);
        assert_eq!(read(&[]), Block::Damaged);
    }
}
