//! The fuzz targets' entry points into old formats. Compiled for fuzzing only.

use super::commands::{MARK, OldCommand};
pub use super::log_database::fuzzing::log_database;
use super::{log, records};
use crate::storage::fuzzing::try_raw_and_sealed;
use crate::storage::layout::Table;
use crate::storage::layout::meta::META_KEY;
use crate::storage::layout::node_registry::NODE_REGISTRY_KEY;

/// Reads bytes as a command, a journal record and each record that is converted.
pub fn old_formats(bytes: &[u8]) {
    // Any result is acceptable. Only a panic is a failure.
    OldCommand::decode(&[&[MARK], bytes].concat());
    log::find_record(bytes, 0);
    try_raw_and_sealed(bytes, |bytes| {
        let records = [
            (Table::Sessions, &b""[..]),
            (Table::Meta, META_KEY),
            (Table::Meta, NODE_REGISTRY_KEY),
            (Table::Access, &[records::ACCESS_KEY]),
        ];
        for (table, key) in records {
            let _ = records::convert(table, key, bytes);
        }
    });
}
