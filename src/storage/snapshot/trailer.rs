//! The trailer of a file saved by `etcdctl snapshot save`.
//!
//! ```text
//! [snapshot][zeros up to a multiple of 4,096 bytes][SHA-256 of everything before: 32]
//! ```
//!
//! etcdctl rejects a download of any other length. The trailer is optional, and a snapshot has the
//! same digest with and without it.

use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::FileExt as _;

use super::format::{CHUNK_HEADER_BYTES, ChunkHeader, DIGEST_BYTES};
use crate::sha256::Sha256;
use crate::storage::error::SnapshotError;

const PAGE_BYTES: usize = 4_096;
/// Every trailer is shorter than this.
const TRAILER_BYTES_LIMIT: usize = PAGE_BYTES + DIGEST_BYTES;
/// The end marker and the digest of a snapshot.
const END_BYTES: usize = CHUNK_HEADER_BYTES + DIGEST_BYTES;

/// Returns the number of zeros in the trailer of a snapshot of this length.
pub(crate) fn padding_bytes(snapshot_bytes: u64) -> u64 {
    snapshot_bytes.next_multiple_of(PAGE_BYTES as u64) - snapshot_bytes
}

/// Returns the offset at which the snapshot in a file ends. For a file without an end marker this
/// is its length, and reading the file then reports the corruption.
pub(super) fn snapshot_end(file: &File, file_bytes: u64) -> io::Result<u64> {
    let start = file_bytes.saturating_sub((END_BYTES + TRAILER_BYTES_LIMIT) as u64);
    let mut tail = vec![0; (file_bytes - start) as usize];
    file.read_exact_at(&mut tail, start)?;
    // A value may contain these bytes, but only hashes and zeros follow the real marker.
    let marker = ChunkHeader::END.encode(&[]);
    let found = tail.windows(END_BYTES).rposition(|end| end.starts_with(&marker));
    Ok(found.map_or(file_bytes, |at| start + (at + END_BYTES) as u64))
}

/// Checks that `rest`, which follows a snapshot, is empty or its trailer. `hash` has consumed the
/// whole snapshot.
pub(super) fn verify(
    rest: impl Read,
    snapshot_bytes: u64,
    mut hash: Sha256,
) -> Result<(), SnapshotError> {
    let mut found = Vec::new();
    let read = rest.take(TRAILER_BYTES_LIMIT as u64).read_to_end(&mut found);
    if read.map_err(|source| SnapshotError::Io { action: "read", source })? == 0 {
        return Ok(());
    }
    let mut expected = vec![0; padding_bytes(snapshot_bytes) as usize];
    hash.update(&expected);
    expected.extend(hash.finish());
    if found.len() != expected.len() {
        return Err(SnapshotError::TrailingBytes);
    }
    if found == expected { Ok(()) } else { Err(SnapshotError::DigestMismatch) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sha256::sha256;

    #[test]
    fn the_end_is_found_with_any_padding_and_a_digest_that_looks_like_padding() {
        let marker = ChunkHeader::END.encode(&[]);
        let file = tempfile::tempfile().unwrap();
        for length in [200, 4_095, 4_096, 4_097, 4_128, 8_160, 8_192] {
            let end = [&marker[..], &[0; 40], &marker, &[0; DIGEST_BYTES]].concat();
            let mut bytes = [vec![7; length - end.len()], end].concat();
            let mut hash = Sha256::new();
            hash.update(&bytes);
            bytes.resize(length.next_multiple_of(4_096), 0);
            bytes.extend(sha256(&bytes));
            file.write_all_at(&bytes, 0).unwrap();
            for file_bytes in [length, bytes.len()] {
                assert_eq!(snapshot_end(&file, file_bytes as u64).unwrap(), length as u64);
                verify(&bytes[length..file_bytes], length as u64, hash.clone()).unwrap();
            }
            bytes.push(0);
            verify(&bytes[length..], length as u64, hash).unwrap_err();
        }
    }
}
