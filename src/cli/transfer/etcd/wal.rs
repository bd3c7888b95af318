//! Whether the database of a stopped etcd member has every write of its write-ahead log.
//!
//! ```text
//!   file      frames: [u64 little-endian: 7 bytes of length, then 0x80 | padding][record][padding]
//!   record    protobuf: 1 type (2 = an entry) | 3 data
//!   entry     protobuf: 1 type (0 = a request) | 3 index | 4 data
//! ```
//!
//! etcd does not sync its commit index, so after a crash an acknowledged write may look uncommitted.
//! Every write in the log counts.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, BufReader, Read};
use std::path::Path;

use super::fields::{field, fields};

const ENTRY: u64 = 2;
/// Longest record. A longer one is the torn end of the log.
const RECORD_BYTES_MAX: u64 = 128 * 1_024 * 1_024;
/// The field that only requests of etcd's v2 API have.
const V2_METHOD: u64 = 2;
/// The fields of `InternalRaftRequest` that change keys, leases, users or roles.
const WRITES: [u64; 16] =
    [4, 5, 6, 8, 9, 1000, 1011, 1100, 1101, 1103, 1104, 1105, 1200, 1201, 1203, 1204];

/// Returns how many writes the log in `directory` has after index `applied`.
pub(super) fn writes_after(directory: &Path, applied: u64) -> io::Result<usize> {
    let paths = fs::read_dir(directory)?.map(|entry| Ok(entry?.path()));
    let mut paths = paths.collect::<io::Result<Vec<_>>>()?;
    paths.retain(|path| path.extension().is_some_and(|extension| extension == "wal"));
    paths.sort();
    let (mut writes, mut has_records) = (BTreeSet::new(), false);
    for path in paths {
        has_records |= add_writes(BufReader::new(File::open(path)?), applied, &mut writes)?;
    }
    if has_records { Ok(writes.len()) } else { Err(io::Error::other("the WAL has no records")) }
}

/// Adds the indexes of the writes after `applied` in one file. Returns whether it has a record.
pub(super) fn add_writes(
    mut file: impl Read,
    applied: u64,
    writes: &mut BTreeSet<u64>,
) -> io::Result<bool> {
    let mut has_records = false;
    while let Some(record) = next_record(&mut file)? {
        has_records = true;
        let Some((index, is_write)) = entry(&record) else { continue };
        // A new leader has replaced these.
        writes.split_off(&index);
        if is_write && index > applied {
            writes.insert(index);
        }
    }
    Ok(has_records)
}

fn next_record(file: &mut impl Read) -> io::Result<Option<Vec<u8>>> {
    let mut head = [0; 8];
    match file.read_exact(&mut head) {
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(None),
        read => read?,
    }
    let padding = if head[7] & 0x80 == 0 { 0 } else { u64::from(head[7] & 7) };
    let length = u64::from_le_bytes(head) << 8 >> 8;
    if length == 0 || length > RECORD_BYTES_MAX {
        return Ok(None);
    }
    let mut record = Vec::new();
    let is_whole = file.take(length + padding).read_to_end(&mut record)? as u64 == length + padding;
    record.truncate(length as usize);
    Ok(is_whole.then_some(record))
}

/// Returns the index of the entry in a record, and whether it is a write.
fn entry(record: &[u8]) -> Option<(u64, bool)> {
    let record = fields(record).filter(|record| field(record, 1).0 == ENTRY)?;
    let entry = fields(field(&record, 3).1)?;
    let request = fields(field(&entry, 4).1).unwrap_or_default();
    let has = |wanted| request.iter().any(|(number, ..)| *number == wanted);
    let is_write = field(&entry, 1).0 == 0 && !has(V2_METHOD) && WRITES.into_iter().any(has);
    Some((field(&entry, 3).0, is_write))
}
