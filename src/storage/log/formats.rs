//! Reading the format versions of a closed log, without changing it.

use std::fs::File;
use std::io::Read as _;
use std::path::Path;

use super::block::{BLOCK_BYTES, BlockFormat};
use super::segments;
use super::vote::{CFV1, FILES};
use crate::storage::StorageError;
use crate::storage::names::JOURNAL;

/// Fails if a file of the log has a newer format, or is unreadable.
pub(in crate::storage) fn check_formats(directory: &Path) -> Result<(), StorageError> {
    segments::check_format(directory)?;
    for name in FILES {
        check_magic("the vote", &directory.join(name), CFV1)?;
    }
    for name in JOURNAL {
        check_magic("the journal", &directory.join(name), BlockFormat::Plain.magic())?;
    }
    Ok(())
}

/// In every format these files start with a checksum of the rest of their first block, three
/// letters, and the format as a digit.
fn check_magic(what: &'static str, path: &Path, magic: [u8; 4]) -> Result<(), StorageError> {
    let mut block = Vec::new();
    let read = File::open(path).and_then(|it| it.take(BLOCK_BYTES as u64).read_to_end(&mut block));
    let [letters @ .., newest] = magic;
    if read.is_ok()
        && let Some((checksum, rest)) = block.split_first_chunk()
        && let Some(&[found, ..]) = rest.strip_prefix(&letters)
        && found > newest
        && crc32fast::hash(rest) == u32::from_le_bytes(*checksum)
    {
        let [found, newest] = [found, newest].map(|digit| u32::from(digit - b'0'));
        return Err(StorageError::NewerFormat { what, path: path.to_owned(), found, newest });
    }
    Ok(())
}
