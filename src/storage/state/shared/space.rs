//! Measures the disk for its [`budget`], and tells how much space the state has left.
//!
//! Used space is the pages that hold something, and the changes that are not written yet. Every write
//! asks for it, so it rests on what was measured last: after a flush, and at least once a second.

use std::fs;
use std::os::unix::fs::MetadataExt as _;

use parking_lot::Mutex;

use super::state_core::StateCore;
use super::stats::stats;
use crate::storage::budget::{self, Budget, Usage, margin};
use crate::storage::environment::{DiskRoom, disk_room};
use crate::storage::names::{
    ADMIN, ADMIN_BEFORE, AUDIT, AUDIT_BEFORE, DATABASE, REFUSED, REFUSED_BEFORE,
};
use crate::storage::{StorageError, reserve};
use crate::types::SpaceUse;

/// A full state stays so until it is this many sixteenths of its limit.
const LIFTS_AT_SIXTEENTHS: u64 = 15;

/// What was measured last.
#[derive(Debug, Default)]
pub(crate) struct Measured(Mutex<Space>);

/// How much space a state uses and may use.
#[derive(Clone, Copy, Debug, Default)]
pub struct Space {
    /// How the disk is divided.
    pub budget: Budget,
    /// Bytes in use.
    pub used_bytes: u64,
    /// Whether it has reached its capacity, and is not well below it again.
    pub is_at_capacity: bool,
    /// The same for what it can hold now.
    pub is_short: bool,
}

impl Space {
    /// What the node reports. A member that is only short has reached its limit, but is not full.
    pub fn report(&self) -> SpaceUse {
        let Self { budget, used_bytes, is_at_capacity, is_short } = *self;
        let is_lifting = is_short && !is_at_capacity;
        let limit_bytes =
            if is_lifting { budget.state_max.min(used_bytes) } else { budget.state_max };
        SpaceUse { used_bytes, limit_bytes, is_full: is_at_capacity }
    }
}

impl Measured {
    /// The space as it is now, with `added_bytes` that were not there when it was measured.
    pub(crate) fn space(&self, added_bytes: u64) -> Space {
        let mut last = self.0.lock();
        let used_bytes = last.used_bytes + added_bytes;
        last.is_at_capacity = is_full(used_bytes, last.budget.capacity, last.is_at_capacity);
        last.is_short = is_full(used_bytes, last.budget.state_max, last.is_short);
        // They go to the log's tables and to the state.
        let writable = last.budget.writable.saturating_sub(2 * added_bytes);
        Space { used_bytes, budget: Budget { writable, ..last.budget }, ..*last }
    }
}

fn is_full(used_bytes: u64, limit_bytes: u64, was_full: bool) -> bool {
    match was_full {
        true => used_bytes > limit_bytes / 16 * LIFTS_AT_SIXTEENTHS,
        false => used_bytes >= limit_bytes,
    }
}

/// Measures what is used and what there may be. Touches the disk.
pub(crate) fn measure(core: &StateCore) -> Result<(), StorageError> {
    let (directory, options) = (&core.directory, &core.options);
    let (stats, room) = (stats(core)?, disk_room(&directory.state_path())?);
    // What is reserved for history that is to follow is not free any more, and counts as used.
    let allocated_bytes = core.head().tables.environment().allocated_bytes()?;
    let on_disk = |path| fs::metadata(path).map_or(0, |file| file.blocks() * 512);
    let audit = [AUDIT, AUDIT_BEFORE, ADMIN, ADMIN_BEFORE, REFUSED, REFUSED_BEFORE].into_iter();
    let audit_bytes = || audit.map(|name| on_disk(directory.path().join(name))).sum();
    let usage = Usage {
        total: room.total_bytes,
        free: room.free_bytes,
        state_used: stats.used_bytes + stats.backfill_bytes,
        state_file: stats.file_bytes.max(allocated_bytes),
        log_file: on_disk(directory.log_path().join(DATABASE)),
        snapshot_files: core.snapshots.files().iter().map(|file| file.size_bytes()).sum(),
        audit_growth: options.audit_bytes_max.saturating_sub(audit_bytes()),
        // A transaction copies each page that it changes, and deletes must still fit at the limit.
        quota: options.quota_bytes.min(stats.map_bytes / 2),
        log_max: options.log_bytes_max,
    };
    let mut last = core.measured.0.lock();
    (last.used_bytes, last.budget) = (usage.state_used, budget::divide(&usage));
    Ok(())
}

/// Measures, after dropping the snapshots that a full disk has no space for. Touches the disk.
pub(crate) fn tend(core: &StateCore) -> Result<(), StorageError> {
    reserve::tend(core.directory.path());
    let room = disk_room(core.directory.path())?;
    if room.free_bytes < 2 * margin(room.total_bytes) {
        // Each is removed when nobody reads it any more.
        core.snapshots.files().iter().for_each(|file| core.snapshots.discard(file));
    }
    measure(core)
}

/// Whether there is room on a disk for a copy of which `bytes` are still to be written: the state and the
/// log, which cannot go on without room, must find as much as the copy takes, or the margin.
pub(crate) fn has_room_for(bytes: u64, copy_bytes: u64, room: &DiskRoom) -> bool {
    room.free_bytes >= bytes.saturating_add(copy_bytes.min(margin(room.total_bytes)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_leaves_room_for_what_cannot_go_on_without() {
        let disk = |free_bytes| DiskRoom { total_bytes: 1 << 40, free_bytes };
        let large = 10 << 30;
        assert!(has_room_for(large, large, &disk(large + margin(1 << 40))));
        assert!(!has_room_for(large, large, &disk(large + margin(1 << 40) - 1)));
        assert!(has_room_for(7, 7, &disk(14)), "a small one needs little beside it");
        assert!(!has_room_for(7, 7, &disk(13)));
    }

    #[test]
    fn a_full_state_is_full_until_it_is_well_below_its_limit() {
        assert!(!is_full(1_599, 1_600, false));
        assert!(is_full(1_600, 1_600, false));
        assert!(is_full(1_501, 1_600, true));
        assert!(!is_full(1_500, 1_600, true));
        assert!(is_full(0, 0, false), "a disk without any room");
    }
}
