//! The fuzz targets' entry points into the log's formats. Compiled for fuzzing only;
//! `storage::fuzzing` explains how.

use std::path::Path;

use super::database::{journal, meta_layout};
use super::{LogBuilder, entry_layout};
use crate::consensus::entry_to_openraft;
use crate::storage::fuzzing::{body, try_raw_and_sealed};
use crate::storage::names::DATABASE;
use crate::types::{LogEntry, LogEntryPayload, LogId, MembershipConfig};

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
            entry_layout::encode(&entry, &mut again);
            assert_eq!(entry_layout::decode(index, &again), Ok(entry));
        }
    });
}

/// Returns valid entries, and a journal record with each other kind of write.
pub fn seeds() -> Vec<Vec<u8>> {
    [entry_seeds(), journal::fuzzing::seeds()].concat()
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
        entry_layout::encode(&entry, &mut bytes);
        body(bytes)
    });
    encoded.into()
}

/// Fuzzes the body of a record, and a journal segment.
pub fn journal(bytes: &[u8]) {
    // Any result is acceptable. Only a panic is a failure.
    journal::fuzzing::body(bytes);
    journal::fuzzing::segment(bytes);
    super::segments::fuzz_body(bytes);
}

/// Fuzzes the records of the `meta` table.
pub fn records(bytes: &[u8]) {
    let path = Path::new("/fuzzed");
    try_raw_and_sealed(bytes, |bytes| {
        // Any result is acceptable. Only a panic is a failure.
        let _ = meta_layout::decode::<meta_layout::FormatRecord>(path, bytes);
        let _ = meta_layout::decode::<meta_layout::LogRecord>(path, bytes);
    });
}

/// The database file of an empty log.
pub fn database_seed() -> Vec<u8> {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let log = LogBuilder::create(directory.path(), 1 << 16).and_then(LogBuilder::finish);
    log.expect("an empty log fits");
    std::fs::read(directory.path().join(DATABASE)).expect("a database")
}
