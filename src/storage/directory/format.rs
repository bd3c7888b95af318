//! `FORMAT`: the version of everything in a data directory.
//!
//! The file is one line of text, so that every release can read it: `chainfire data format VERSION
//! CRC32`. The checksum is hexadecimal, and covers the text up to the end of the version. The file
//! is written last when a directory is created, so a directory that has it is complete.

use std::path::Path;

use crate::storage::names::FORMAT;
use crate::storage::{StorageError, durable_file};

/// The newest layout of a data directory this release reads.
pub const DATA_FORMAT_VERSION: u32 = STAMPS_VERSION;

/// The log may be in segments. A new directory has this version, which release 0.4 can open.
pub(in crate::storage) const SEGMENTS_VERSION: u32 = 2;

/// The log may have stamped records.
pub(in crate::storage) const STAMPS_VERSION: u32 = 3;

const PREFIX: &str = "chainfire data format ";

/// Returns whether `path` is a fully created data directory.
///
/// A running node checks this before it recreates a file. `kubeadm reset` empties the directory
/// without waiting for the node to exit, and `kubeadm join` needs it to stay empty.
pub fn is_initialized(path: &Path) -> bool {
    path.join(FORMAT).exists()
}

/// Like [`is_initialized`], but also checks that this release can read the directory's format.
///
/// # Errors
/// A newer release wrote it, or the file is corrupt.
pub(in crate::storage) fn check(path: &Path) -> Result<bool, StorageError> {
    Ok(read(path)?.is_some())
}

/// Returns the version, or `None` if `path` is not a data directory. Fails as [`check`] does.
pub(in crate::storage) fn read(path: &Path) -> Result<Option<u32>, StorageError> {
    let path = path.join(FORMAT);
    let Some(contents) = durable_file::read(&path)? else { return Ok(None) };
    let what = "the format file";
    match parse_line(&contents) {
        None => {
            let reason = "its line or its checksum is invalid".to_owned();
            Err(StorageError::Corrupt { what, path, reason })
        }
        Some(found) if found > DATA_FORMAT_VERSION => {
            Err(StorageError::NewerFormat { what, path, found, newest: DATA_FORMAT_VERSION })
        }
        found => Ok(found),
    }
}

/// Marks `path` as a data directory. Durable on return.
pub(super) fn write(path: &Path) -> Result<(), StorageError> {
    durable_file::replace(&path.join(FORMAT), line(SEGMENTS_VERSION).as_bytes())
}

/// Durably raises the version to at least `version`, so that earlier releases reject the directory.
/// They would mistake its log for corruption. Returns the resulting version.
pub(in crate::storage) fn raise(path: &Path, version: u32) -> Result<u32, StorageError> {
    let found = read(path)?.ok_or_else(|| StorageError::Missing { path: path.join(FORMAT) })?;
    if found < version {
        durable_file::replace(&path.join(FORMAT), line(version).as_bytes())?;
    }
    Ok(found.max(version))
}

/// Returns the contents of the file for a version.
pub(in crate::storage) fn line(version: u32) -> String {
    let checked = format!("{PREFIX}{version}");
    let checksum = crc32fast::hash(checked.as_bytes());
    format!("{checked} {checksum:08x}\n")
}

/// The inverse of [`line`]. Returns `None` if the contents are invalid.
pub(in crate::storage) fn parse_line(contents: &[u8]) -> Option<u32> {
    let text = std::str::from_utf8(contents).ok()?;
    let version = text.strip_prefix(PREFIX)?.split(' ').next()?.parse().ok()?;
    (version > 0 && line(version) == text).then_some(version)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn refusal(path: &Path) -> String {
        check(path).unwrap_err().to_string()
    }

    #[test]
    fn a_newer_format_names_both_versions() {
        let directory = tempfile::tempdir().unwrap();
        fs::write(directory.path().join(FORMAT), line(4)).unwrap();
        let message = refusal(directory.path());
        assert!(message.contains("FORMAT has format 4, this release reads up to 3"), "{message}");
    }

    #[test]
    fn every_flipped_bit_of_the_format_file_is_corruption() {
        let directory = tempfile::tempdir().unwrap();
        write(directory.path()).unwrap();
        assert!(check(directory.path()).unwrap());
        let intact = fs::read(directory.path().join(FORMAT)).unwrap();
        assert_eq!(intact, b"chainfire data format 2 7d2ca410\n");
        for bit in 0..intact.len() * 8 {
            let mut flipped = intact.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(parse_line(&flipped), None, "bit {bit}");
        }
        fs::write(directory.path().join(FORMAT), "").unwrap();
        assert!(refusal(directory.path()).contains("FORMAT is corrupt"));
    }
}
