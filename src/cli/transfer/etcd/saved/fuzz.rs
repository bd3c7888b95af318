//! The fuzz targets' entry points into etcd's files. Compiled for fuzzing only.

use std::collections::BTreeSet;
use std::io::{Cursor, Write as _};

use super::{Bolt, BoltError, Contents};
use crate::cli::transfer::etcd::{expected, wal};
use crate::etcd::database::bolt::fnv_1a;

/// Reads bytes as a file of the write-ahead log.
pub fn etcd_wal(bytes: &[u8]) {
    let (applied, mut writes) = (1, BTreeSet::new());
    let has_records = wal::add_writes(bytes, applied, &mut writes).expect("memory is readable");
    assert!(writes.first().is_none_or(|first| has_records && *first > applied));
}

/// Reads bytes as a snapshot.
pub fn etcd_snapshot(bytes: &[u8]) {
    let _ = Contents::read(Cursor::new(bytes));
}

/// Reads bytes as a bbolt database with correct checksums in its meta pages, with both readers.
pub fn etcd_bbolt(bytes: &[u8]) {
    let mut bytes = bytes.to_vec();
    for meta in [16, 4_096 + 16] {
        if let Some(meta) = bytes.get_mut(meta..meta + 64) {
            let checksum = fnv_1a(&meta[..56]);
            meta[56..].copy_from_slice(&checksum.to_le_bytes());
        }
    }
    // Any outcome is right; a panic is not.
    etcd_snapshot(&bytes);
    let _ = Bolt::open(Cursor::new(&bytes))
        .and_then(|mut database| database.visit(b"key", |_, _| Ok::<_, BoltError>(())));
    let mut file = tempfile::tempfile().expect("a temporary file");
    file.write_all(&bytes).expect("a writable file");
    expected::visit_records(&file, &mut drop);
}
