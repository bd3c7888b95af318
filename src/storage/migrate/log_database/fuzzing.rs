//! The fuzz target's entry point into log format 2. Compiled for fuzzing only.

use std::path::{Path, PathBuf};

use super::journal;
use super::meta_layout::{self, FormatRecord, JournalRecord, LogRecord};
use super::position::{FIRST_BLOCK, JournalPosition, SEGMENTS};
use crate::storage::fuzzing::try_raw_and_sealed;
use crate::storage::log::block::BLOCK_BYTES;
use crate::storage::log::fuzzing::SALT;

/// Reads bytes as each record of the `meta` table, and as a segment of the journal. Any result is
/// acceptable. Only a panic is a failure.
pub fn log_database(bytes: &[u8]) {
    try_raw_and_sealed(bytes, |bytes| {
        let _ = meta_layout::decode::<FormatRecord>(Path::new("/fuzzed"), bytes);
        let _ = meta_layout::decode::<LogRecord>(Path::new("/fuzzed"), bytes);
    });
    let checkpointed = JournalRecord {
        salt: SALT,
        segment_bytes: bytes.len().next_multiple_of(BLOCK_BYTES) as u64,
        sequence: 0,
        position: JournalPosition { segment: 0, block: FIRST_BLOCK },
        closed: false,
    };
    let segments = vec![(PathBuf::from("segment"), bytes.to_vec()); SEGMENTS];
    let _ = journal::read(&segments, &checkpointed);
}
