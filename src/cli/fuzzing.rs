//! What the fuzz targets reach of the command line's formats. Compiled for them only.

use super::transfer::{Document, line};
use super::txn::syntax;
pub use crate::etcd::database::read::fuzzing::{etcd_bbolt, etcd_snapshot, etcd_wal};

/// A line of a transaction: a compare or a request.
/// Reads a line of `txn`.
pub fn txn_line(text: &str) {
    // Any outcome is right, in one line; a panic is not.
    for refused in [syntax::compare(text).err(), syntax::request(text).err()].into_iter().flatten()
    {
        assert!(!refused.trim_end().contains('\n'), "{refused:?}");
    }
}

/// A snapshot of etcd.
/// Reads the configuration file of `chainfire etcd`.
pub fn etcd_configuration(text: &str) {
    super::etcd::fuzz_configuration(text);
}

/// Reads a JSON document of `import`.
pub fn import_document(bytes: &[u8]) {
    let Some(document) = Document::of(bytes) else { return };
    if let Err((_, reason)) = document.read(bytes, &mut |_, _| true) {
        assert!(!reason.contains('\n'), "{reason:?}");
    }
}

/// Reads a line of `import`.
/// A line of an import.
pub fn import_line(bytes: &[u8]) {
    if let Some(refused) = line::parse(bytes).err() {
        assert!(!refused.contains('\n'), "{refused:?}");
    }
}
