//! How much room the state has left.
//!
//! Used room is the pages that hold something, and the changes that are not written yet. The size
//! of the file does not count, because it never shrinks. The limit is the least of three:
//! - the quota;
//! - half of the map, because a transaction copies each page that it changes, and deletes and
//!   compaction must still be possible at the limit;
//! - the size of the file and the free room on the disk, less a reserve for the log and for
//!   snapshots.
//!
//! A state that has reached its limit counts as full until it is well below it.
//!
//! This is asked for every write, so it uses what was measured at the last flush (`measure`).

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use super::state_core::StateCore;
use super::stats::stats;
use crate::storage::StorageError;
use crate::storage::environment::{DiskRoom, disk_room};
use crate::types::SpaceUse;

/// A full state is so again until it is this many sixteenths of its limit.
const LIFTS_AT_SIXTEENTHS: u64 = 15;

/// What was measured last.
#[derive(Debug, Default)]
pub(crate) struct Measured {
    used_bytes: AtomicU64,
    limit_bytes: AtomicU64,
    is_full: AtomicBool,
}

impl Measured {
    /// Takes what was measured.
    pub(crate) fn set(&self, used_bytes: u64, limit_bytes: u64) {
        self.used_bytes.store(used_bytes, Ordering::Relaxed);
        self.limit_bytes.store(limit_bytes, Ordering::Relaxed);
    }

    /// The room as it is now, with `added_bytes` that were not there when it was measured.
    pub(crate) fn space(&self, added_bytes: u64) -> SpaceUse {
        let used_bytes = self.used_bytes.load(Ordering::Relaxed) + added_bytes;
        let limit_bytes = self.limit_bytes.load(Ordering::Relaxed);
        let was_full = self.is_full.load(Ordering::Relaxed);
        let is_full = is_full(used_bytes, limit_bytes, was_full);
        if is_full != was_full {
            self.is_full.store(is_full, Ordering::Relaxed);
        }
        SpaceUse { used_bytes, limit_bytes, is_full }
    }
}

fn is_full(used_bytes: u64, limit_bytes: u64, was_full: bool) -> bool {
    match was_full {
        true => used_bytes > limit_bytes / 16 * LIFTS_AT_SIXTEENTHS,
        false => used_bytes >= limit_bytes,
    }
}

/// What is left to the log and to snapshots of the disk, at most.
const RESERVE_BYTES_MAX: u64 = 256 << 20;
/// The share of a small disk that is left instead: one part in so many.
const RESERVE_PARTS: u64 = 16;

/// Measures what is used and what there may be. Touches the disk.
pub(crate) fn measure(core: &StateCore) -> Result<(), StorageError> {
    let stats = stats(core)?;
    let room = disk_room(&core.directory.state_path())?;
    // What is reserved for history that is to follow is not free any more, and counts as used.
    let allocated_bytes = core.head().tables.environment().allocated_bytes()?;
    let held_bytes = stats.file_bytes.max(allocated_bytes);
    let on_disk = held_bytes.saturating_add(room.free_bytes).saturating_sub(reserve_bytes(&room));
    let limit = core.options.quota_bytes.min(stats.map_bytes / 2).min(on_disk);
    core.measured.set(stats.used_bytes + stats.backfill_bytes, limit);
    Ok(())
}

/// What is left to the log and to snapshots of a disk.
fn reserve_bytes(room: &DiskRoom) -> u64 {
    RESERVE_BYTES_MAX.min(room.total_bytes / RESERVE_PARTS)
}

/// Whether there is room on a disk for a copy of which `bytes` are still to be written: the state and the
/// log, which cannot go on without room, must find as much as the copy takes, or their reserve.
pub(crate) fn has_room_for(bytes: u64, copy_bytes: u64, room: &DiskRoom) -> bool {
    room.free_bytes >= bytes.saturating_add(copy_bytes.min(reserve_bytes(room)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_leaves_room_for_what_cannot_go_on_without() {
        let disk = |free_bytes| DiskRoom { total_bytes: 1 << 40, free_bytes };
        let large = 10 << 30;
        assert!(has_room_for(large, large, &disk(large + RESERVE_BYTES_MAX)));
        assert!(!has_room_for(large, large, &disk(large + RESERVE_BYTES_MAX - 1)));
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
