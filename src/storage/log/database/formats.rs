//! Reading the format versions of a closed log, without changing it.

use std::fs::File;
use std::io::Read as _;
use std::path::Path;

use super::meta_layout::{self, FormatRecord, LOG_FORMAT_VERSION, LogRecord, MetaRecord};
use crate::storage::StorageError;
use crate::storage::log::block::{BLOCK_BYTES, CFJ2};
use crate::storage::log::vote::{CFV1, FILES};
use crate::storage::pages::read_record;

/// Fails if the vote, the journal or the tables have a newer format, or the tables are unreadable.
pub(in crate::storage) fn check_formats(directory: &Path) -> Result<(), StorageError> {
    for name in FILES {
        check_magic("the vote", &directory.join(name), CFV1)?;
    }
    for name in ["journal.0", "journal.1"] {
        check_magic("the journal", &directory.join(name), CFJ2)?;
    }
    match record(directory)? {
        Some(FormatRecord(found)) if found > LOG_FORMAT_VERSION => {
            let (what, path) = ("the log", directory.to_owned());
            Err(StorageError::NewerFormat { what, path, found, newest: LOG_FORMAT_VERSION })
        }
        _ => record::<LogRecord>(directory).map(drop),
    }
}

fn record<R: MetaRecord>(directory: &Path) -> Result<Option<R>, StorageError> {
    let bytes = read_record(directory, "meta", R::KEY.as_bytes())?;
    bytes.map(|bytes| meta_layout::decode(directory, &bytes)).transpose()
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
