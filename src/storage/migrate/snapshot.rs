//! Computes the digest that a snapshot file has after it is restored and saved again.

use std::io;

use super::records::{self, OLD_LAYOUT};
use crate::storage::StorageError;
use crate::storage::layout::Table;
use crate::storage::layout::meta::LAYOUT_VERSION;
use crate::storage::snapshot::{SnapshotFile, SnapshotWriter};

/// The digest of `file` rewritten in the current format, with the chunk boundaries of a full
/// export. Blocks.
///
/// # Errors
/// The file is unreadable or corrupt.
pub fn converted_digest(file: &SnapshotFile) -> Result<[u8; 32], StorageError> {
    let failed = |source| StorageError::io("convert", file.path(), source);
    let mut header = file.header().clone();
    if file.header().layout_version == OLD_LAYOUT {
        header.layout_version = LAYOUT_VERSION;
        header.records.0[Table::Responses as usize] = 0;
    }
    let mut writer = SnapshotWriter::new(io::sink(), &header).map_err(failed)?;
    let mut reader = file.reader()?;
    while let Some(mut chunk) = reader.next_chunk().map_err(|source| file.error(source))? {
        while let Some((key, value)) = file.next_record(&mut chunk)? {
            let value = records::of_snapshot(file.header(), chunk.table, key, value);
            if let Some(value) = value.map_err(|source| file.error(source))? {
                writer.record(chunk.table, key, &value).map_err(failed)?;
            }
        }
    }
    Ok(writer.finish().map_err(failed)?.1)
}
