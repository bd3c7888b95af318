//! The disk budget: pure functions that divide a disk among the files of a node.
//!
//! 1. A member's *capacity* is the least of its quota, a third of its map, and the size at which
//!    the state fits on its whole disk three times (`divide`). That leaves space for a snapshot, a
//!    defragmentation, or the tombstones of all keys. Other programs' files do not change it.
//! 2. Its *disk limit* is the size to which the state can grow before only the margin is free.
//! 3. The leader refuses writes that add data once its state reaches the capacity of any voter, or
//!    the disk limit of a majority (`cluster_limit`).
//! 4. History is compacted before that point, but only if it is large enough for this to help
//!    (`history_to_keep`).
//! 5. A follower refuses entries once less than half of the margin is left (`Budget::writable`).
//! 6. The audit files give way to the state's maintenance (`Budget::audit_share`), and to the margin
//!    (`audit_file_max`).
//!
//! The state's file never shrinks. Its free pages count as space that is left, but the log cannot
//! use them. So a member needs both of these shares of the margin:
//!
//! | for | free space and free pages | free space |
//! |---|---:|---:|
//! | writes that add data | all of it | 3/8 |
//! | deletes | 9/16 | |
//! | any entry | 1/2 | 1/4 |
//!
//! The second column lies below the first. The file stops growing at the bounds of the first, so
//! its own growth does not keep a store from writing once that store is emptied.

use std::collections::BTreeSet;

use crate::types::NodeId;
use crate::types::space::{SpaceCause, SpaceLimit, SpaceReport, SpaceReports};

/// How many times the state must fit.
const COPIES: u64 = 3;
/// The log gets this share of the usable space.
const LOG_PARTS: u64 = 24;
/// Less than this share of the limit is not worth a compaction or an early flush.
pub(crate) const NEGLIGIBLE_PARTS: u64 = 256;
/// The margin on a disk of 1 GiB or more.
const MARGIN_MAX: u64 = 32 << 20;
/// How many times their size in memory small, scattered changes may take in copied pages.
const SCATTERED_GROWTH: u64 = 64;
/// Apply never waits for the flush of fewer changes than this.
const UNFLUSHED_BYTES_MIN: u64 = 64 << 10;
/// What loading a snapshot needs beyond the state and the margin: one transaction.
pub(crate) const LOAD_BYTES: u64 = 8 << 20;
/// An audit file may always grow to this share of the margin.
const AUDIT_PARTS: u64 = 64;
/// There are three audit files, and a rotated one of each.
const AUDIT_FILES: u64 = 6;

/// The measured sizes and the configured limits, in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Usage {
    /// The size of the file system.
    pub(crate) total: u64,
    /// The free space that is available to this process.
    pub(crate) free: u64,
    /// The free space that the file system keeps for itself or for root.
    pub(crate) unavailable: u64,
    /// The pages of the state that are in use.
    pub(crate) state_used: u64,
    /// The state's database file.
    pub(crate) state_file: u64,
    /// That file, all snapshot files, and the copies that are being built.
    pub(crate) state_files: u64,
    /// The log's files.
    pub(crate) log_file: u64,
    /// The part of the log's files that holds no entries.
    pub(crate) log_overhead: u64,
    /// The reserve file, which does not grow.
    pub(crate) fixed_files: u64,
    /// The audit files.
    pub(crate) audit_files: u64,
    /// The configured limit of the log.
    pub(crate) log_max: u64,
    /// The configured limit of the state.
    pub(crate) quota: u64,
    /// The size of the state's memory map.
    pub(crate) map: u64,
    /// The capacity that this member has recorded. A disk that shrinks does not lower it, because
    /// that is how a shared pool shows other programs' files.
    pub(crate) recorded_capacity: u64,
}

/// How a disk is divided. Sizes are in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Budget {
    /// The limit of the state if this member had the disk to itself.
    pub capacity: u64,
    /// What sets the capacity.
    pub cause: SpaceCause,
    /// The size to which the state can grow before only the margin is free.
    pub disk_limit: u64,
    /// The lesser of the capacity and the disk limit.
    pub limit: u64,
    /// From this size on, the log is purged even if a follower still needs the entries.
    pub log_max: u64,
    /// The size of the largest snapshot that fits beside the state, and leaves this member able to
    /// write.
    pub snapshot_max: u64,
    /// How much the state can grow by deletes, which the limit does not stop.
    pub growable: u64,
    /// How much may still be written before the member stops accepting entries.
    pub writable: u64,
    /// The most memory that unflushed changes may take, so that their flush fits.
    pub unflushed_max: u64,
    /// How much space to free for the whole margin.
    pub margin_missing: u64,
    /// How much space to free for a snapshot, a defragmentation or a delete of everything.
    pub maintenance_missing: u64,
    /// What each audit file may take without using the space for that maintenance. Other programs'
    /// files do not lower it.
    pub audit_share: u64,
}

impl Budget {
    /// Returns the part that concerns the other members. The disk limit changes all the time, so
    /// the capacity stands for one that restricts nothing.
    pub(crate) fn report(&self) -> SpaceReport {
        let limit_bytes = if self.maintenance_missing == 0 { self.limit } else { self.disk_limit };
        let Self { capacity: capacity_bytes, cause, .. } = *self;
        SpaceReport { capacity_bytes, cause, limit_bytes, paused_at: None }
    }

    /// Returns the size at which a state still fits into the free space three times.
    #[cfg(feature = "etcd")]
    pub(crate) fn limit_with_copies(&self) -> u64 {
        self.capacity.min(self.disk_limit / COPIES)
    }
}

/// Divides the disk.
pub(crate) fn divide(usage: &Usage) -> Budget {
    let Usage { total, free, state_used, state_files, fixed_files, map, .. } = *usage;
    let margin = margin(total);
    let fixed = margin + margin.max(fixed_files) + usage.log_overhead;
    let usable = total.saturating_sub(usage.unavailable).saturating_sub(fixed);
    let log_share = usage.log_max.min((usable / LOG_PARTS).max(margin / 4));
    // The log takes half as much again for the entries that are waiting to be purged.
    let by_disk = usable.saturating_sub(log_share + log_share / 2) / COPIES;
    let by_disk = by_disk.max(usage.recorded_capacity);
    let (capacity, cause) = (usage.quota, SpaceCause::Quota)
        .min((map / COPIES, SpaceCause::Map))
        .min((by_disk, SpaceCause::Disk));

    // The node's own copies count as free, because they fail before the disk is full.
    let available = free.saturating_add(state_files);
    let beside_state = available.saturating_sub(usage.state_file);
    let entries = usage.log_file.saturating_sub(usage.log_overhead);
    let disk_limit = if is_full(free, total) { 0 } else { available.saturating_sub(margin) };
    let spare = beside_state.saturating_add(entries).saturating_sub(margin);

    let map_left = map.saturating_sub(state_used);
    let left = free.saturating_add(usage.state_file.saturating_sub(state_used));
    let writable = left
        .saturating_sub(margin / 2)
        .min(free.saturating_sub(margin / 4))
        .min(map_left.saturating_sub(map / 16));
    let admitted = state_used.min(capacity);
    let maintained = maintenance_bytes(admitted);
    // A defragmentation cannot put its copy into the free pages of the file.
    let kept_from_audit = maintained.max(usage.state_file.saturating_add(admitted));
    Budget {
        capacity,
        cause,
        disk_limit,
        limit: capacity.min(disk_limit),
        log_max: log_share.min((spare / 4).max(margin / 4)),
        // An installed snapshot has no free pages, and must leave more than half of the margin.
        snapshot_max: loadable(beside_state.saturating_add(fixed_files), total)
            .min(available.saturating_add(entries).saturating_sub(margin / 8 * 5))
            .min(map / 2),
        growable: left.saturating_sub(margin / 16 * 9).min(map_left),
        writable,
        // A flush copies no page twice, so scattered changes cost at most the size of the state.
        unflushed_max: (writable / SCATTERED_GROWTH)
            .max(writable.saturating_sub(state_used) / COPIES)
            .max(UNFLUSHED_BYTES_MIN),
        margin_missing: margin.saturating_sub(free),
        maintenance_missing: (maintained + margin).saturating_sub(available),
        audit_share: by_disk.saturating_mul(COPIES).saturating_sub(kept_from_audit) / AUDIT_FILES,
    }
}

/// Returns whether a disk has too little free space to log writes that add data, however many free
/// pages the state has.
pub(crate) fn is_full(free: u64, total: u64) -> bool {
    free < free_min(margin(total))
}

/// Returns the free space that writes which add data need on a disk with this margin.
pub(crate) fn free_min(margin: u64) -> u64 {
    margin / 8 * 3
}

/// Returns the size at which an audit file is rotated to make way for the state: its `share`, or the
/// space that is free beyond the margin. On a disk at its limit, the six files together take less
/// than a tenth of the margin.
pub(crate) fn audit_file_max(share: u64, free: u64, total: u64) -> u64 {
    share.min(free.saturating_sub(margin(total))).max(margin(total) / AUDIT_PARTS)
}

/// Returns whether an audit file that is never rotated may grow. It gets an eighth of the margin.
pub(crate) fn may_audit_grow(free: u64, total: u64) -> bool {
    free >= margin(total) / 8 * 7
}

/// Returns the disk limit that a state of `used` bytes needs for any maintenance. A delete of
/// everything takes the most.
fn maintenance_bytes(used: u64) -> u64 {
    used + delete_growth_max(used)
}

/// Returns whether the member of a report has space for any maintenance of `used` bytes.
pub(crate) fn is_ample(report: &SpaceReport, used: u64) -> bool {
    let SpaceReport { capacity_bytes, limit_bytes, .. } = *report;
    limit_bytes == capacity_bytes || limit_bytes >= maintenance_bytes(used.min(capacity_bytes))
}

/// Returns how many bytes of tombstones the member of a report can add to a state of `used` bytes.
/// A few always fit while it follows, or a full store could not be emptied.
pub(crate) fn growable(report: &SpaceReport, used: u64) -> u64 {
    if is_ample(report, used) || report.cause == SpaceCause::Unknown {
        return u64::MAX;
    }
    let few = margin(report.capacity_bytes.saturating_mul(COPIES)) / 8;
    report.limit_bytes.saturating_sub(used).max(if report.paused_at.is_some() { 0 } else { few })
}

/// Returns the limit of the cluster: the least capacity of its voters, present or not.
///
/// Other files on a disk count only if every majority includes such a disk. A minority falls behind
/// instead. `present` are the leader and the members that respond to it.
pub(crate) fn cluster_limit(
    reports: &SpaceReports,
    voters: &BTreeSet<NodeId>,
    present: &BTreeSet<NodeId>,
) -> Option<SpaceLimit> {
    let voting = || reports.iter().filter(|(node, _)| voters.contains(node));
    let limits = voting().filter(|it| present.contains(it.0)).map(|(node, it)| it.limit(*node));
    let needed = of_majority(limits, voters.len());
    voting().map(|(node, report)| report.capacity(*node)).chain(needed).min()
}

/// Returns the greatest of `values` that a majority of `voters` reaches, or the least if there are
/// too few of them.
pub(crate) fn of_majority<T: Ord>(values: impl Iterator<Item = T>, voters: usize) -> Option<T> {
    let mut values = Vec::from_iter(values);
    values.sort();
    values.into_iter().rev().take(voters / 2 + 1).next_back()
}

/// Returns the size of the largest snapshot that surely [`fits`] into `free` bytes.
pub(crate) fn loadable(free: u64, total: u64) -> u64 {
    (free / 2).max(free.saturating_sub(margin(total) + LOAD_BYTES))
}

/// Returns the free space in which a snapshot of `bytes` is [`loadable`].
pub(crate) fn load_needs(bytes: u64, total: u64) -> u64 {
    bytes.saturating_add(bytes.min(margin(total) + LOAD_BYTES))
}

/// Returns an estimate of how much `bytes` of log entries add to the state.
pub(crate) fn entries_growth(bytes: u64) -> u64 {
    COPIES * bytes
}

/// Returns how many bytes of history to keep, or `None` to keep all of it. `history` is the part of
/// `used` that a compaction at the current revision would free.
///
/// History may take three quarters of the space that the current data leave below `capacity`. Below
/// a lower `limit`, it may take all but a margin if that is more. It is then compacted to half of
/// that space. If the current data alone exceed the limit, no compaction lets writes resume, so the
/// history is kept. The exception is a state beyond `capacity` that is mostly history, as after a
/// large delete.
pub(crate) fn history_to_keep(used: u64, history: u64, limit: u64, capacity: u64) -> Option<u64> {
    let current = used.saturating_sub(history);
    let within = |limit: u64, left_max: u64| {
        let spare = limit.checked_sub(current)?;
        let history_max = spare - spare.div_ceil(4).min(left_max);
        (history > history_max.max(limit / NEGLIGIBLE_PARTS)).then_some(spare / 2)
    };
    let is_mostly_history = used >= capacity && history > current;
    within(limit.min(capacity), MARGIN_MAX)
        .or(within(capacity, u64::MAX))
        .or(is_mostly_history.then_some(0))
}

/// Returns whether a state is close enough to its limit for its history to be measured.
pub(crate) fn is_near(used: u64, limit: u64) -> bool {
    used >= limit / 2
}

/// Returns the most that deleting one key adds to the state: a tombstone, and a longer record that
/// splits its page.
pub(crate) fn delete_growth(key_bytes: usize) -> u64 {
    COPIES * (key_bytes as u64 + 80)
}

/// Returns the most that deleting all keys adds to a state. Each key is stored in it at least
/// twice.
pub(crate) fn delete_growth_max(used: u64) -> u64 {
    used / 2 * COPIES
}

/// Returns how many bytes of pages a transaction may need, if it writes changes that take `changed`
/// bytes of memory to a state of `used` bytes. It can copy every page, and the transaction after it
/// must still find a few.
pub(crate) fn transaction_max(used: u64, changed: u64) -> u64 {
    used + COPIES * changed + (256 << 10)
}

/// Returns whether another `bytes` of a copy of `copy_bytes` fit on a disk. The state and the log
/// need space to keep working, so the size of the copy or the margin, whichever is less, must stay
/// free.
pub(crate) fn fits(bytes: u64, copy_bytes: u64, free: u64, total: u64) -> bool {
    free >= bytes.saturating_add(copy_bytes.min(margin(total)))
}

/// Returns the size of the largest backup that may be added to the disk of a state of `used` bytes.
/// `backups` is the size of those that are there already.
///
/// The state keeps the space for its maintenance and for its log. It also keeps the space to grow
/// to its capacity, or half of what it shares with the backups if that is less.
pub(crate) fn backup_max(budget: &Budget, used: u64, backups: u64) -> u64 {
    let growth = budget.capacity.min(budget.disk_limit.saturating_add(backups) / 2);
    let kept = growth.max(maintenance_bytes(used)).saturating_add(2 * budget.log_max);
    // The disk limit includes the state's free pages, which a backup cannot use.
    budget.disk_limit.saturating_sub(kept).min(budget.writable / 2)
}

/// Returns the space that is kept free on a disk of `total` bytes. The reserve file has the same
/// size.
pub(crate) fn margin(total: u64) -> u64 {
    MARGIN_MAX.min(total / 32)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    const MIB: u64 = 1 << 20;
    const GIB: u64 = 1 << 30;

    /// A new node with the default settings.
    fn empty(total: u64) -> Usage {
        let fixed_files = margin(total);
        let log_overhead = (16 * MIB).min(total / 32);
        let quota = 8 * GIB;
        let log_max = 2 * GIB;
        let map = 32 * GIB;
        let free = total - fixed_files;
        Usage { total, free, fixed_files, log_overhead, quota, log_max, map, ..Usage::default() }
    }

    fn holding(usage: Usage, state: u64) -> Usage {
        let free = usage.free - state;
        Usage { free, state_used: state, state_file: state, state_files: state, ..usage }
    }

    #[test]
    fn the_limits_are_those_in_the_manual() {
        let limits = [128 * MIB, GIB, 8 * GIB, 26 * GIB].map(|it| divide(&empty(it)).limit / MIB);
        assert_eq!(limits, [36, 295, 2_535, 8_192]);
    }

    #[test]
    fn backups_leave_the_state_its_capacity_and_its_maintenance() {
        for used in [MIB, 10 * MIB, 35 * MIB] {
            let with = |backups: u64| {
                let new = empty(256 * MIB);
                let free = new.free - used - backups;
                divide(&Usage {
                    free,
                    state_used: used,
                    state_file: used,
                    state_files: used,
                    ..new
                })
            };
            let fits = |backups: &u64| used <= backup_max(&with(*backups), used, *backups);
            let taken = (0..).map(|count| count * used).take_while(fits).count() as u64;
            let after = with(taken * used);
            assert!(taken >= 2, "{taken} backups of {used} bytes");
            assert_eq!((after.limit, after.maintenance_missing), (after.capacity, 0), "{used}");
        }
    }

    #[test]
    fn audit_files_leave_the_space_for_maintenance() {
        for total in [128 * MIB, GIB, 8 * GIB] {
            let used = divide(&empty(total)).capacity;
            // A delete of everything has doubled the second file, and the store has filled again.
            for file in [used, 2 * used] {
                let full = Usage { state_used: used, ..holding(empty(total), file) };
                let Budget { audit_share, log_max, .. } = divide(&full);
                let audit_files = AUDIT_FILES * audit_file_max(audit_share, full.free, total);
                let free = full.free - audit_files - full.log_overhead - log_max;
                let budget = divide(&Usage { free, audit_files, ..full });
                assert!(fits(used, used, free, total), "a defragmentation: {budget:?}");
                assert_eq!((budget.limit, budget.maintenance_missing), (used, 0), "{budget:?}");
            }
        }
    }

    #[test]
    fn audit_files_keep_their_size_unless_the_state_itself_needs_the_space() {
        let full = holding(empty(8 * GIB), divide(&empty(8 * GIB)).capacity);
        let shared = Usage { free: GIB, ..holding(empty(100 * GIB), 4 * GIB) };
        let pool = Usage { recorded_capacity: 8 * GIB, ..holding(empty(5 * GIB), 4 * GIB) };
        for usage in [holding(empty(GIB), 100 * MIB), full, shared, pool] {
            assert!(divide(&usage).audit_share >= 64 * MIB, "{usage:?}");
        }
    }

    #[test]
    fn the_blocks_that_are_reserved_for_root_add_no_capacity() {
        let whole = empty(GIB);
        let unavailable = 64 * MIB;
        let reserving = Usage { free: whole.free - unavailable, unavailable, ..whole };
        assert_eq!(divide(&reserving).capacity / MIB, 275);
    }

    #[test]
    fn a_store_with_little_free_space_serves_and_keeps_its_history() {
        for (total, used) in [(GIB, 147 * MIB), (20 * GIB, 4 * GIB), (100_000 * GIB, 4 * GIB)] {
            let budget = divide(&Usage { free: 100 * MIB, ..holding(empty(total), used) });
            assert_eq!(budget.limit, used + 68 * MIB);
            assert!(budget.maintenance_missing > 0 && !is_ample(&budget.report(), used));
            assert_eq!(growable(&budget.report(), used), 68 * MIB);
            for history in [MIB, used / 2, used] {
                assert_eq!(history_to_keep(used, history, budget.limit, budget.capacity), None);
            }
        }
    }

    #[test]
    fn a_shrinking_disk_keeps_its_recorded_capacity_but_a_lower_quota_counts() {
        let shrunk = Usage { recorded_capacity: GIB, ..holding(empty(90 * MIB), 48 * MIB) };
        assert_eq!(divide(&shrunk).capacity, GIB);
        assert_eq!(divide(&Usage { quota: MIB, ..shrunk }).capacity, MIB);
    }

    #[test]
    fn a_snapshot_is_requested_only_if_it_gives_the_member_space() {
        let full = |state| divide(&Usage { free: 16 * MIB, ..holding(empty(GIB), state) });
        assert_eq!((full(MIB).writable, full(MIB).snapshot_max), (0, 0));
        assert_eq!(full(100 * MIB).snapshot_max, 24 * MIB, "the reserve counts");
    }

    #[test]
    fn other_files_lower_the_limit_but_not_the_capacity() {
        let sparse = Usage { state_used: MIB, ..holding(empty(100 * GIB), GIB) };
        let budget = divide(&Usage { free: MIB, ..sparse });
        assert_eq!((budget.capacity, budget.limit, budget.writable), (8 * GIB, 0, 0));
    }

    #[test]
    fn an_emptied_store_takes_puts_however_far_its_file_has_grown() {
        for total in [128 * MIB, 256 * MIB, GIB, 100 * GIB] {
            // The file has grown until the member refused entries.
            let grown = Usage { free: margin(total) / 2, ..holding(empty(total), 24 * MIB) };
            assert_eq!(divide(&grown).writable, 0);
            let emptied = divide(&Usage { state_used: 0, ..grown });
            assert_eq!(emptied.limit, 24 * MIB - margin(total) / 2);
            assert_eq!(emptied.writable, margin(total) / 4, "the log needs free space");
        }
    }

    #[test]
    fn a_delete_fits_at_the_limit_after_the_log_has_taken_another_segment() {
        for total in [128 * MIB, 256 * MIB, GIB] {
            let full = holding(empty(total), 24 * MIB);
            let audit = AUDIT_FILES * audit_file_max(0, 0, total);
            let free = margin(total) - full.log_overhead / 4 - audit;
            let budget = divide(&Usage { free, ..full });
            assert!((1..budget.writable).contains(&budget.growable), "{budget:?}");
        }
    }

    #[test]
    fn a_minority_binds_the_cluster_only_at_its_capacity() {
        let report = |capacity_bytes, limit_bytes| SpaceReport {
            capacity_bytes,
            limit_bytes,
            ..SpaceReport::default()
        };
        let reports =
            [(1, report(99, 99)), (2, report(90, 90)), (3, report(95, 0)), (4, report(5, 5))];
        let limit = |voters: &[NodeId], present: &[NodeId]| {
            let [voters, present] = [voters, present].map(|it| it.iter().copied().collect());
            cluster_limit(&reports.into(), &voters, &present).map(|it| (it.node_id, it.bytes))
        };
        assert_eq!(limit(&[1, 2, 3], &[1, 2, 3, 4]), Some((2, 90)));
        assert_eq!(limit(&[1, 2, 3], &[1, 3]), Some((3, 0)), "the other voter is down");
        assert_eq!(limit(&[1, 2, 3, 5, 6], &[1, 2, 3]), Some((3, 0)));
        assert_eq!(limit(&[1, 2, 4], &[1, 2]), Some((4, 5)), "an absent voter counts");
        assert_eq!(limit(&[5], &[4]), None);
    }

    proptest! {
            #![proptest_config(ProptestConfig {
                rng_seed: RngSeed::Fixed(1), cases: 4_096, ..ProptestConfig::default()
            })]

            #[test]
            fn at_the_limit_a_snapshot_a_delete_and_a_defragmentation_fit(
                total in (0..10_u32, 96 * MIB..192 * MIB).prop_map(|(shift, bytes)| bytes << shift),
            ) {
                let new = empty(total);
                let limit = divide(&new).limit;
                let full = holding(new, limit);
                let budget = divide(&full);
                prop_assert!(budget.limit == limit && limit <= budget.capacity, "{budget:?}");
                prop_assert!(fits(2 * limit, limit, full.free - budget.log_max, total), "a snapshot and its state");
                prop_assert!(budget.snapshot_max > limit && budget.maintenance_missing == 0, "{budget:?}");
                prop_assert!(budget.growable >= delete_growth_max(limit), "{budget:?}");
                // The node's own copies must not make it reject writes or compact history.
                let copying = Usage { free: full.free - 2 * limit, state_files: 3 * limit, ..full };
                prop_assert_eq!(divide(&copying).limit, limit);
                let deleted = holding(new, limit + delete_growth_max(limit));
                let compacted = divide(&Usage { state_used: 0, ..deleted });
                prop_assert!(compacted.limit == limit && compacted.writable > 0, "{compacted:?}");
            }

            #[test]
            fn every_transaction_of_a_loadable_snapshot_fits(total in 24 * MIB..2 * GIB, free in 0..200 * MIB) {
                let bytes = loadable(free, total);
                prop_assert!(load_needs(bytes, total) <= free && fits(bytes, bytes, free, total));
                for loaded in (0..bytes).step_by(LOAD_BYTES as usize) {
                    prop_assert!(fits(2 * LOAD_BYTES.min(bytes - loaded), loaded, free - loaded, total));
                }
            }

            #[test]
            fn history_is_compacted_exactly_when_that_lets_writes_continue(
                current in 0..2_000_u64, history in 0..2_000_u64, limit in 0..=1_024_u64,
            ) {
                let used = current + history;
    let capacity = 1_024;
                match history_to_keep(used, history, limit, capacity) {
                    Some(kept) => {
                        prop_assert!(kept < history);
                        let helps = [limit, capacity].iter().any(|it| current + kept <= *it && is_near(used, *it));
                        prop_assert!(helps || history > current && used >= capacity);
                        let again = history_to_keep(current + kept, kept, limit, capacity);
                        prop_assert_eq!(again, None, "one compaction is enough");
                    }
                    None => {
                        let is_stuck = used >= limit && current < limit;
                        prop_assert!(!is_stuck || history <= limit / NEGLIGIBLE_PARTS);
                    }
                }
            }
        }
}
