//! Measures the disk for its [`budget`].
//!
//! Used space is the pages in use plus the unflushed changes. Every write checks it, so it is based
//! on the last measurement, which is taken after each flush and at least once a second.

use std::collections::HashSet;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::{fs, io};

use super::history_count::HistoryCount;
use super::state_core::StateCore;
use super::stats::stats;
use crate::storage::StorageError;
use crate::storage::budget::{self, Budget, Usage};
use crate::storage::environment::disk_space;
use crate::storage::log::overhead_bytes;
use crate::storage::names::{
    ADMIN, ADMIN_ROTATED, AUDIT, AUDIT_ROTATED, INCOMING, LOG, REFUSED, REFUSED_ROTATED, RESERVE,
    SNAPSHOTS, STATE,
};
use crate::sync::Mutex;
use crate::types::space::FreeableSpace;

/// The last measurement.
#[derive(Debug, Default)]
pub(crate) struct Measured {
    pub(super) last: Mutex<Space>,
    /// Locked for a whole measurement, so that an older one never replaces a newer one.
    pub(super) history: Mutex<HistoryCount>,
    /// [`Budget::audit_share`], for threads that must not keep the state open.
    pub(super) audit_share: Arc<AtomicU64>,
}

/// How much space a state uses and may use, in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub struct Space {
    /// How the disk is divided.
    pub budget: Budget,
    /// Everything that the state stores.
    pub stored_bytes: u64,
    /// The part of it that compaction can free. It is counted only near a limit.
    pub history_bytes: u64,
    /// What counts against the limit. Tombstones at the compact revision do not: only a later write
    /// lets compaction remove them, so they must not prevent that write.
    pub used_bytes: u64,
    /// The free space of the disk.
    pub(crate) free_bytes: u64,
    /// Its free inodes, if their number is fixed.
    pub(crate) free_inodes: Option<u64>,
    /// The space that is kept free on the disk.
    pub(crate) margin_bytes: u64,
    /// What the reserve file takes when it is created again.
    pub(crate) reserve_missing: u64,
    /// What an operator can free on the disk.
    pub(crate) freeable: FreeableSpace,
}

impl Measured {
    /// Returns the last measurement, adjusted for `added_bytes` that were written since.
    pub(crate) fn space(&self, added_bytes: u64) -> Space {
        let mut space = *self.last.lock();
        space.stored_bytes += added_bytes;
        space.used_bytes += added_bytes;
        // These bytes are written twice: to the log and to the state.
        for left in [&mut space.budget.writable, &mut space.budget.growable] {
            *left = left.saturating_sub(2 * added_bytes);
        }
        space
    }
}

/// Measures the used space, and recomputes the budget.
pub(crate) fn measure(core: &StateCore) -> Result<(), StorageError> {
    core.update_space(|history| current_space(core, history))
}

fn current_space(core: &StateCore, history: &mut HistoryCount) -> Result<Space, StorageError> {
    let directory = core.directory().path();
    let options = core.options();
    let stats = stats(core)?;
    let disk = disk_space(directory)?;
    let reader = core.head().tables.read()?;

    let allocated_bytes = reader.tables().environment().allocated_bytes()?;
    let progress = reader.tables().meta(reader.txn())?.compaction;
    drop(reader);
    let mut seen = HashSet::new();
    let mut on_disk = |names: &[&str]| -> u64 {
        names.iter().map(|name| bytes_on_disk(&directory.join(name), &mut seen)).sum()
    };
    let node = core.directory().identity().node_id;
    let recorded = core.node_registry().borrow().space.get(&node).copied();
    let usage = Usage {
        total: disk.total_bytes,
        free: disk.free_bytes,
        unavailable: disk.unavailable_bytes,
        state_used: stats.used_bytes,
        state_file: stats.file_bytes.max(allocated_bytes),
        state_files: on_disk(&[STATE, SNAPSHOTS, INCOMING]),
        log_file: on_disk(&[LOG]),
        log_overhead: overhead_bytes(disk.total_bytes),
        fixed_files: on_disk(&[RESERVE]),
        audit_files: on_disk(&[
            AUDIT,
            AUDIT_ROTATED,
            ADMIN,
            ADMIN_ROTATED,
            REFUSED,
            REFUSED_ROTATED,
        ]),
        // With `--wal-dir` the log has another disk, of which it takes at most an eighth.
        log_max: options.log_bytes_max.min(disk_space(&directory.join(LOG))?.total_bytes / 8),
        quota: options.quota_bytes,
        map: stats.map_bytes,
        recorded_capacity: recorded.map_or(0, |report| report.capacity_bytes),
    };
    history.limit_tombstones(progress, usage.state_used);
    let (history_bytes, tombstone_bytes) = history.stored(progress);
    Ok(Space {
        budget: budget::divide(&usage),
        stored_bytes: usage.state_used,
        history_bytes,
        used_bytes: usage.state_used.saturating_sub(tombstone_bytes),
        free_bytes: usage.free,
        free_inodes: disk.free_inodes,
        margin_bytes: budget::margin(usage.total),
        reserve_missing: budget::margin(usage.total).saturating_sub(usage.fixed_files),
        freeable: freeable(&usage),
    })
}

fn freeable(usage: &Usage) -> FreeableSpace {
    let taken = usage.total.saturating_sub(usage.free).saturating_sub(usage.unavailable);
    let own = usage.state_files + usage.log_file + usage.fixed_files + usage.audit_files;
    FreeableSpace {
        other_files_bytes: taken.saturating_sub(own),
        audit_bytes: usage.audit_files,
        free_pages_bytes: usage.state_file.saturating_sub(usage.state_used),
    }
}

/// Returns the blocks of a file or a directory tree in bytes, without the files that were `seen`.
fn bytes_on_disk(path: &Path, seen: &mut HashSet<u64>) -> u64 {
    match fs::metadata(path) {
        Ok(found) if !seen.insert(found.ino()) => 0,
        Ok(found) if found.is_dir() => {
            let entries = fs::read_dir(path).into_iter().flatten().flatten();
            entries.map(|entry| bytes_on_disk(&entry.path(), seen)).sum()
        }
        found => found.map_or(0, |file| file.blocks() * 512),
    }
}

/// Fails with [`StorageError::DiskFull`] unless `bytes` more of a copy of `copy_bytes` fit on the
/// disk of `path`. A copy must fail before the disk is full, because a flush that fails stops the
/// node.
pub(crate) fn check_fits(path: &Path, bytes: u64, copy_bytes: u64) -> Result<(), StorageError> {
    let disk = disk_space(path)?;
    if budget::fits(bytes, copy_bytes, disk.free_bytes, disk.total_bytes) {
        return Ok(());
    }
    let reason = format!("{bytes} more bytes are needed, and {} are free", disk.free_bytes);
    let source = io::Error::new(io::ErrorKind::StorageFull, reason);
    Err(StorageError::DiskFull { path: path.to_owned(), source })
}
