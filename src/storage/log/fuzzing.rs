//! The fuzz targets' entry points into the log's formats. Compiled for fuzzing only;
//! `storage::fuzzing` explains how.

use super::block::{BLOCK_BYTES, BlockFormat};
use super::entry_layout;
use super::record::{Record, decode_body};
use super::write::Write;
use crate::consensus::{RaftLogId, entry_to_openraft};
use crate::storage::fuzzing::{body, try_raw_and_sealed};
use crate::types::{LogEntry, LogEntryPayload, LogId, MembershipConfig};

/// The salt of the seeds.
pub(in crate::storage) const SALT: u64 = 7;

/// Fuzzes a log entry. Whatever decodes must round-trip.
pub fn entry(bytes: &[u8]) {
    try_raw_and_sealed(bytes, |bytes| {
        // Expect the index that the input holds.
        let index = match entry_layout::decode(u64::MAX, bytes) {
            Err(entry_layout::EntryError::Misplaced { found }) => found,
            _ => u64::MAX,
        };
        if let Ok(entry) = entry_layout::decode(index, bytes) {
            let mut again = Vec::new();
            entry_layout::append(&entry, &mut again);
            assert_eq!(entry_layout::decode(index, &again), Ok(entry));
        }
    });
}

/// Returns valid entries, and the body and the block of a record with each other kind of write.
pub fn seeds() -> Vec<Vec<u8>> {
    let id = RaftLogId::new_term_index(1, 6);
    let record = record_of(&[
        Write::Truncate(8),
        Write::Purge(id),
        Write::SaveCommitted(id),
        Write::ClearLoss,
    ]);
    let mut block = vec![0; BLOCK_BYTES];
    record.encode(record.header(BlockFormat::Plain, SALT, 1), &mut block);
    [entry_seeds(), vec![record.body().to_vec(), block]].concat()
}

fn entry_seeds() -> Vec<Vec<u8>> {
    let membership = MembershipConfig {
        voter_sets: vec![[1, 2].into()],
        nodes: [1, 2].into_iter().map(|id| (id, Default::default())).collect(),
    };
    let payloads = [
        LogEntryPayload::Blank,
        LogEntryPayload::Commands("command".into()),
        LogEntryPayload::Membership(membership),
    ];
    let encoded = payloads.map(|payload| {
        let entry = LogEntry { log_id: LogId { term: 3, index: 300 }, payload };
        let mut bytes = Vec::new();
        let entry = entry_to_openraft(entry).expect("every voter has an address");
        entry_layout::append(&entry, &mut bytes);
        body(bytes)
    });
    encoded.into()
}

/// Fuzzes the body of a record. Whatever decodes must round-trip.
pub fn record(bytes: &[u8]) {
    if let Some(writes) = decode_body(bytes) {
        assert_eq!(decode_body(record_of(&writes).body()), Some(writes));
    }
    super::segments::fuzz_body(bytes);
}

fn record_of(writes: &[Write]) -> Record {
    let mut record = Record::begin(Vec::new(), None);
    for write in writes {
        record.push(write);
    }
    record
}
