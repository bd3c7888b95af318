//! One segment of the journal: a file of fixed size that is overwritten in place.
//!
//! A write is a single system call that returns once the data is durable (`O_DSYNC`). `O_DIRECT`
//! bypasses the page cache, from which the journal is never read. For one block that saves a
//! quarter of the latency and a third of the processor time. It requires an aligned buffer, offset
//! and length. Buffered writes are used on a file system without direct I/O.
//!
//! A new segment is filled with valid blocks. A hole would cost a second sync when a block is first
//! written, and zeros must always mean corruption (see `block`). The first block is a header that
//! identifies the journal and the segment.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use crate::storage::log::block::{
    self, AlignedBuffer, BLOCK_BYTES, DIRECT, HEADER_BYTES, Header, fillers,
};

use crate::storage::{StorageError, durable_file};

/// The first byte of a header's body, which distinguishes it from a filler block.
const IS_HEADER: u8 = 1;

/// A segment open for writing.
#[derive(Debug)]
pub(super) struct Segment {
    file: File,
    path: PathBuf,
}

impl Segment {
    /// Opens segment `number` at `path` and writes its header. Its records must no longer be
    /// needed. Recreates the file if it is missing, has another size, or `recreate` is set.
    pub(super) fn open(
        path: PathBuf,
        number: usize,
        bytes: usize,
        salt: u64,
        recreate: bool,
    ) -> Result<Self, StorageError> {
        let length = match fs::metadata(&path) {
            Ok(metadata) => Some(metadata.len()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(source) => return Err(StorageError::io("open", &path, source)),
        };
        if recreate || length != Some(bytes as u64) {
            durable_file::replace(&path, &fillers(bytes, salt))?;
        }
        let mut buffer = AlignedBuffer::default();
        let header = header_block(&mut buffer, number, salt);
        // Without direct I/O, some file systems reject the open and others the first write.
        let open = |flags| {
            let file = open_synchronous(&path, flags)?;
            durable_file::overwrite(&file, header, 0)?;
            Ok(file)
        };
        let file = open(DIRECT)
            .or_else(|_: io::Error| open(0))
            .map_err(|source| StorageError::io("open", &path, source))?;
        Ok(Self { file, path })
    }

    /// Writes whole blocks, starting at `block`. Durable on return. After a failure the outcome is
    /// unknown.
    pub(super) fn write(&self, blocks: &[u8], block: usize) -> Result<(), StorageError> {
        durable_file::overwrite(&self.file, blocks, (block * BLOCK_BYTES) as u64)
            .map_err(|source| StorageError::io("write", &self.path, source))
    }
}

fn open_synchronous(path: &Path, flags: i32) -> io::Result<File> {
    OpenOptions::new().write(true).custom_flags(libc::O_DSYNC | flags).open(path)
}

fn header_block(buffer: &mut AlignedBuffer, number: usize, salt: u64) -> &[u8] {
    let block = buffer.blocks(1);
    block.fill(0);
    block[HEADER_BYTES] = IS_HEADER;
    let ordinal = u32::try_from(number).expect("there are two segments");
    block::seal(block, &Header { salt, number: 0, ordinal, bytes: 1, last: None });
    block
}

/// Whether a block is the header of segment `number` of the journal with this salt.
pub(super) fn is_header(block: block::Block<'_>, number: usize, salt: u64) -> bool {
    let block::Block::Valid(header, body) = block else { return false };
    (header.salt, header.number, header.ordinal as usize) == (salt, 0, number)
        && body[0] == IS_HEADER
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::consensus::{EncodedCommands, RaftEntry, RaftLogId};
    use crate::storage::log::block::Block;
    use crate::storage::log::record::Record;
    use crate::storage::log::write::Write;

    const SALT: u64 = 7;

    fn record(payload_bytes: usize) -> Record {
        let mut record = Record::begin(b"what was there".to_vec(), None);
        let payload = EncodedCommands(vec![9; payload_bytes].into());
        let entry = RaftEntry {
            log_id: RaftLogId::new_term_index(1, 1),
            payload: openraft::EntryPayload::Normal(payload),
        };
        record.push(&Write::Append(vec![entry]));
        record
    }

    #[test]
    fn the_blocks_of_a_record_are_aligned_and_valid_in_a_reused_buffer() {
        let mut buffer = AlignedBuffer::default();
        for bytes in [1, BLOCK_BYTES, 3 * BLOCK_BYTES + 7, 5] {
            let record = record(bytes);
            let blocks = record.encode(&mut buffer, 7, 9);
            assert_eq!(blocks.as_ptr().align_offset(BLOCK_BYTES), 0);
            let mut body = Vec::new();
            for (ordinal, block) in blocks.chunks(BLOCK_BYTES).enumerate() {
                let Block::Valid(header, part) = block::read(block) else { panic!("{ordinal}") };
                assert_eq!((header.number, header.ordinal as usize), (9, ordinal));
                body.extend_from_slice(part);
            }
            assert_eq!(body[..record.body().len()], *record.body());
            assert!(body[record.body().len()..].iter().all(|byte| *byte == 0));
        }
    }

    #[test]
    fn a_new_segment_has_valid_blocks_and_is_written_at_the_given_position() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("segment");
        let segment = Segment::open(path.clone(), 1, 4 * BLOCK_BYTES, SALT, false).unwrap();
        segment.write(record(1).encode(&mut AlignedBuffer::default(), 7, 9), 2).unwrap();
        let bytes = fs::read(&path).unwrap();
        let numbers = bytes.chunks(BLOCK_BYTES).map(|block| match block::read(block) {
            Block::Valid(header, _) => header.number,
            Block::Damaged => u64::MAX,
        });
        assert_eq!(numbers.collect::<Vec<_>>(), [0, 0, 9, 0]);
        let header = block::read(&bytes[..BLOCK_BYTES]);
        assert!(is_header(header, 1, SALT));
        assert!(!is_header(header, 0, SALT) && !is_header(header, 1, SALT + 1));
        let fillers = block::read(&bytes[BLOCK_BYTES..2 * BLOCK_BYTES]);
        assert!(!is_header(fillers, 0, SALT));
    }
}
