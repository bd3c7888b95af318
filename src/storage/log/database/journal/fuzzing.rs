//! The fuzz target's entry points into the journal. Compiled for fuzzing only.

use std::path::PathBuf;

use super::recovery::read;
use super::{BLOCK_BYTES, JournalPosition, SEGMENTS};
use crate::consensus::RaftLogId;
use crate::storage::log::block::AlignedBuffer;
use crate::storage::log::database::meta_layout::JournalRecord;
use crate::storage::log::record::{Record, decode_body};
use crate::storage::log::write::Write;

const SALT: u64 = 7;

/// Fuzzes the body of a record. Whatever decodes must round-trip.
pub(in crate::storage::log) fn body(bytes: &[u8]) {
    if let Some(writes) = decode_body(bytes) {
        assert_eq!(decode_body(record(&writes).body()), Some(writes));
    }
}

/// Fuzzes the recovery of a segment. A fuzzer cannot guess the checksums of its blocks.
pub(in crate::storage::log) fn segment(bytes: &[u8]) {
    let checkpointed = JournalRecord {
        salt: SALT,
        segment_bytes: bytes.len().next_multiple_of(BLOCK_BYTES) as u64,
        sequence: 0,
        position: JournalPosition::FIRST,
        closed: false,
    };
    let segments = vec![(PathBuf::from("segment"), bytes.to_vec()); SEGMENTS];
    // Any result is acceptable. Only a panic is a failure.
    let _ = read(&segments, &checkpointed);
}

/// Returns the body and the blocks of a record that has every kind of write except an append.
pub(in crate::storage::log) fn seeds() -> Vec<Vec<u8>> {
    let writes = [
        Write::Truncate(8),
        Write::Purge(RaftLogId::new_term_index(1, 6)),
        Write::SaveCommitted(RaftLogId::new_term_index(1, 6)),
        Write::ClearLoss,
    ];
    let record = record(&writes);
    let blocks = record.encode(&mut AlignedBuffer::default(), SALT, 1).to_vec();
    vec![record.body().to_vec(), blocks]
}

fn record(writes: &[Write]) -> Record {
    let mut record = Record::begin(Vec::new(), None);
    for write in writes {
        record.push(write);
    }
    record
}
