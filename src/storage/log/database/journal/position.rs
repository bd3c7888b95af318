//! Places in a journal: segments, and the blocks in them.

use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

/// The segments: one is written while the tables take over the other.
pub(super) const SEGMENTS: usize = 2;

/// Where the first record of a segment begins: behind its header.
pub(super) const FIRST_BLOCK: u32 = 1;

/// Where a record begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::storage::log) struct JournalPosition {
    /// The segment.
    pub(in crate::storage::log) segment: u32,
    /// The block in it.
    pub(in crate::storage::log) block: u32,
}

impl JournalPosition {
    /// Where the first record goes.
    pub(in crate::storage::log) const FIRST: Self = Self { segment: 0, block: FIRST_BLOCK };

    /// Where the other segment's first record goes.
    pub(super) fn other_segment(self) -> Self {
        Self { segment: (self.segment + 1) % SEGMENTS as u32, block: FIRST_BLOCK }
    }

    /// So many blocks on.
    pub(super) fn plus(self, blocks: usize) -> Self {
        let blocks = u32::try_from(blocks).unwrap_or(u32::MAX);
        Self { block: self.block.saturating_add(blocks), ..self }
    }
}

/// Where a segment lies.
pub(super) fn segment_path(directory: &Path, number: usize) -> PathBuf {
    directory.join(format!("journal.{number}"))
}
