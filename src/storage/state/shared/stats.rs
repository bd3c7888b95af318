//! Figures of the state, for metrics and `status`.

use std::sync::atomic::Ordering;

use super::state_core::StateCore;
use crate::storage::StorageError;
use crate::storage::layout::Table;

/// The state's size and load at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StateStats {
    /// Bytes of the environment's file on the disk.
    pub file_bytes: u64,
    /// Bytes of it that hold data; the rest is reused before the file grows.
    pub used_bytes: u64,

    /// Bytes the file can grow to.
    pub map_bytes: u64,
    /// User keys on the disk, deleted ones that compaction has not reached included.
    pub keys: u64,
    /// Versions of keys on the disk.
    pub versions: u64,

    /// Clients whose answers are kept.
    pub sessions: usize,
    /// Bytes of those answers.
    pub session_response_bytes: u64,
    /// Signatures of requests that are remembered.
    pub signatures: usize,
    /// Bytes of memory taken by changes that are not on the disk.
    pub unflushed_bytes: usize,
    /// Views open now.
    pub open_views: usize,
    /// Keys put since the start.
    pub keys_put: u64,
    /// Keys deleted since the start.
    pub keys_deleted: u64,
}

/// Reads the figures.
pub(crate) fn stats(core: &StateCore) -> Result<StateStats, StorageError> {
    let reader = core.head().tables.read()?;
    let tables = reader.tables();
    let environment = tables.environment();
    let (mut used_bytes, mut records) = (0, [0; Table::ALL.len()]);
    for table in Table::ALL {
        let stat = tables.table(table).stat(reader.txn())?;
        used_bytes += pages_bytes(&stat);
        records[table as usize] = stat.entries as u64;
    }

    let (sessions, session_response_bytes, signatures) = {
        let table = core.sessions();
        (table.len(), table.response_bytes(), table.signatures.len())
    };

    Ok(StateStats {
        file_bytes: environment.file_bytes()?,
        used_bytes,
        map_bytes: environment.map_bytes(),
        keys: records[Table::Keys as usize],
        versions: records[Table::History as usize] + records[Table::Tombstones as usize],
        sessions,
        session_response_bytes,
        signatures,
        unflushed_bytes: core.unflushed_bytes(),
        open_views: core.open_views.used(),
        keys_put: core.keys_put.load(Ordering::Relaxed),
        keys_deleted: core.keys_deleted.load(Ordering::Relaxed),
    })
}

pub(crate) fn pages_bytes(stat: &heed::DatabaseStat) -> u64 {
    let pages = stat.branch_pages + stat.leaf_pages + stat.overflow_pages;
    (pages * stat.page_size as usize) as u64
}
