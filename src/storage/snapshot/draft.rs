//! A snapshot file that is still being written, for those who send it meanwhile.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::sync::OnceLock;

use super::header::SnapshotHeader;
use crate::entropy;

/// The file only grows, so what was read of it is the beginning of the finished snapshot.
#[derive(Debug)]
pub(crate) struct Draft {
    /// A random name, in place of the digest that is not known yet.
    pub(crate) name: [u8; 32],
    pub(crate) header: SnapshotHeader,
    /// The digest of the finished file. Never set if writing fails.
    pub(crate) digest: OnceLock<[u8; 32]>,
    file: File,
}

impl Draft {
    pub(crate) fn new(file: File, header: SnapshotHeader) -> Self {
        Self { name: entropy::draw(), header, digest: OnceLock::new(), file }
    }

    /// Returns the bytes at `offset`, or none if they are not all written yet. Blocks.
    pub(crate) fn read(&self, offset: u64, bytes: usize) -> io::Result<Option<Vec<u8>>> {
        if self.file.metadata()?.len() < offset + bytes as u64 {
            return Ok(None);
        }
        let mut piece = vec![0; bytes];
        self.file.read_exact_at(&mut piece, offset).map(|()| Some(piece))
    }
}
