//! Positions in a journal: a segment, and a block in it.

use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use crate::storage::names::JOURNAL;

/// The number of segments, which were written in turn.
pub(super) const SEGMENTS: usize = JOURNAL.len();

/// The block of a segment's first record, which follows the header.
pub(super) const FIRST_BLOCK: u32 = 1;

/// The position of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct JournalPosition {
    /// The segment.
    pub(super) segment: u32,
    /// The block in it.
    pub(super) block: u32,
}

impl JournalPosition {
    /// Returns the position of the first record in the other segment.
    pub(super) fn other_segment(self) -> Self {
        Self { segment: (self.segment + 1) % SEGMENTS as u32, block: FIRST_BLOCK }
    }

    /// Returns the position this many blocks later.
    pub(super) fn plus(self, blocks: usize) -> Self {
        let blocks = u32::try_from(blocks).unwrap_or(u32::MAX);
        Self { block: self.block.saturating_add(blocks), ..self }
    }
}

/// Returns the path of a segment.
pub(super) fn segment_path(directory: &Path, number: usize) -> PathBuf {
    directory.join(JOURNAL[number])
}
