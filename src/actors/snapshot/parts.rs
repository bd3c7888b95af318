//! The partly received snapshot files in `incoming/`.
//!
//! A file is named after the digest of the whole snapshot, so a transfer resumes only with the same
//! snapshot. A crash may truncate the last piece, so a file counts only up to its last complete
//! piece.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use crate::failpoint::crash_point;
use crate::rpc::peer::SnapshotPart;
use crate::rpc::transport::limits::SNAPSHOT_CHUNK_BYTES_MAX;
use crate::storage::writeback;

const SUFFIX: &str = ".part";

/// Returns the path of the file that collects a snapshot's pieces.
pub(crate) fn path(incoming: &Path, digest: &[u8; 32]) -> PathBuf {
    incoming.join(crate::auth::hex::encode(digest) + SUFFIX)
}

/// Creates or reopens the file for a snapshot, and returns the offset to resume from.
pub(crate) fn prepare(incoming: &Path, part: &Path, size_bytes: u64) -> io::Result<u64> {
    fs::create_dir_all(incoming)?;
    remove_others(part)?;
    let file: File = OpenOptions::new().create(true).append(true).open(part)?;
    let length = file.metadata()?.len();
    let resume_at =
        if length == size_bytes { length } else { complete_pieces_bytes(length, size_bytes) };
    file.set_len(resume_at)?;
    Ok(resume_at)
}

/// Writes a piece, and returns the new length of the file.
pub(crate) fn write(part: &Path, offset_bytes: u64, bytes: &[u8]) -> io::Result<u64> {
    crash_point("snapshot.piece");
    let file = OpenOptions::new().write(true).open(part)?;
    file.write_all_at(bytes, offset_bytes)?;
    writeback::after_append(&file, offset_bytes, bytes.len());
    Ok(offset_bytes + bytes.len() as u64)
}

/// Lists the partly received snapshots and their sizes.
pub(crate) fn list(incoming: &Path) -> io::Result<Vec<SnapshotPart>> {
    let mut parts = Vec::new();
    for entry in fs::read_dir(incoming)? {
        let entry = entry?;
        let name = entry.file_name();
        let digest = name.to_str().and_then(|name| parse(name.strip_suffix(SUFFIX)?));
        if let Some(digest) = digest {
            parts.push(SnapshotPart { digest, received_bytes: entry.metadata()?.len() });
        }
    }
    Ok(parts)
}

/// Removes all received files.
pub(crate) fn remove_all(incoming: &Path) -> io::Result<()> {
    fs::read_dir(incoming)?.try_for_each(|entry| fs::remove_file(entry?.path()))
}

/// Removes all received files except `part`.
fn remove_others(part: &Path) -> io::Result<()> {
    let entries = fs::read_dir(part.parent().unwrap_or(part))?.flatten().map(|entry| entry.path());
    entries.filter(|path| path != part).try_for_each(fs::remove_file)
}

fn parse(hex: &str) -> Option<[u8; 32]> {
    crate::auth::hex::decode(hex.as_bytes())
}

fn complete_pieces_bytes(length: u64, size_bytes: u64) -> u64 {
    let piece = SNAPSHOT_CHUNK_BYTES_MAX as u64;
    if length <= size_bytes { length - length % piece } else { 0 }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PIECE: u64 = SNAPSHOT_CHUNK_BYTES_MAX as u64;

    #[test]
    fn a_torn_piece_is_received_again_and_a_whole_file_is_not() {
        let directory = tempfile::tempdir().unwrap();
        let part = path(directory.path(), &[0xab; 32]);
        let size = 2 * PIECE + 10;
        assert_eq!(prepare(directory.path(), &part, size).unwrap(), 0);
        assert_eq!(write(&part, 0, &vec![1; PIECE as usize]).unwrap(), PIECE);
        assert_eq!(write(&part, PIECE, b"torn").unwrap(), PIECE + 4);
        assert_eq!(prepare(directory.path(), &part, size).unwrap(), PIECE);
        let listed = list(directory.path()).unwrap();
        assert_eq!(listed, [SnapshotPart { digest: [0xab; 32], received_bytes: PIECE }]);
        File::options().write(true).open(&part).unwrap().set_len(size).unwrap();
        assert_eq!(prepare(directory.path(), &part, size).unwrap(), size);
        assert_eq!(prepare(directory.path(), &part, size - 1).unwrap(), 0, "another file");
    }

    #[test]
    fn a_new_file_replaces_the_others() {
        let directory = tempfile::tempdir().unwrap();
        for digest in 1..=4 {
            let part = path(directory.path(), &[digest; 32]);
            prepare(directory.path(), &part, PIECE).unwrap();
        }
        assert_eq!(list(directory.path()).unwrap().len(), 1);
        remove_all(directory.path()).unwrap();
        assert_eq!(list(directory.path()).unwrap(), []);
    }

    #[test]
    fn only_a_hex_digest_is_a_part_name() {
        assert_eq!(parse(&"0f".repeat(32)), Some([0x0f; 32]));
        for name in ["", "0f", &"0g".repeat(32), &"é".repeat(32), &"+1".repeat(32)] {
            assert_eq!(parse(name), None, "{name}");
        }
    }
}
