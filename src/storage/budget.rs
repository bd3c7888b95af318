//! The disk budget: pure functions that divide a disk among the files of a node.
//!
//! ```text
//! | other files | audit | reserve | margin | log | state | state | state |
//!                                                |-limit-|
//! ```
//!
//! 1. A member's limit is the least of its quota, a third of its map, and the size at which the
//!    state fits three times into what is free or already its own (`divide`). A snapshot install
//!    takes the old state, the file and the new state. A defragmentation takes one copy. A delete
//!    of everything takes the tombstones, and the pages that LMDB copies.
//! 2. The leader refuses writes that add data once its state reaches the limit of the cluster,
//!    which follows from what the members have reported (`cluster_limit`).
//! 3. History is compacted before that point, but only if it is large enough for this to help
//!    (`history_to_keep`).
//! 4. A follower stops replaying the log while a snapshot still fits (`Budget::replay_max`).
//!
//! Database files never shrink, so a free page can be reused only by the database that holds it.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use crate::types::NodeId;
use crate::types::space::{SpaceCause, SpaceLimit, SpaceReport, SpaceReports};

/// How many times the state must fit.
const COPIES: u64 = 3;
/// The log gets this share of the usable space.
const LOG_PARTS: u64 = 24;
/// Less than this share of the limit is not worth a compaction or an early flush.
pub(crate) const NEGLIGIBLE_PARTS: u64 = 256;

/// The measured sizes and the configured limits, in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Usage {
    /// The size of the file system.
    pub(crate) total: u64,
    /// The free space that is available to this process.
    pub(crate) free: u64,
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
}

/// How a disk is divided. Sizes are in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Budget {
    /// The limit of the state if this member had the disk to itself.
    pub capacity: u64,
    /// What sets the capacity.
    pub cause: SpaceCause,
    /// The limit of the state, given the other files on the disk.
    pub limit: u64,
    /// From this size on, the log is purged even if a follower still needs the entries.
    pub log_max: u64,
    /// The size of the state at which a follower stops replaying writes. It is half of the state's
    /// share, so a snapshot within the limit still fits, and leaves the follower below this size.
    pub replay_max: u64,
    /// How much the state can grow by deletes, which the limit does not stop.
    pub growable: u64,
    /// How much may still be written before the member stops accepting entries.
    pub writable: u64,
}

impl Budget {
    /// Returns the part that concerns the other members.
    pub(crate) fn report(&self) -> SpaceReport {
        let Self { capacity: capacity_bytes, cause, limit: limit_bytes, .. } = *self;
        SpaceReport { capacity_bytes, cause, limit_bytes, paused_at: None }
    }
}

/// Divides the disk.
pub(crate) fn divide(usage: &Usage) -> Budget {
    let Usage { total, free, state_used, state_files, log_file, fixed_files, .. } = *usage;
    let margin = margin(total);
    let fixed = margin + margin.max(fixed_files) + usage.log_overhead;
    // Returns the log's limit and the state's share. The log's share includes the entries that are
    // waiting to be purged.
    let split = |available: u64, entries: u64| {
        let usable = available.saturating_sub(fixed);
        let log_max = usage.log_max.min((usable / LOG_PARTS).max(margin / 4));
        (log_max, usable.saturating_sub(entries.max(log_max + log_max / 2)))
    };
    let (_, whole_share) = split(total.saturating_sub(usage.audit_files), 0);
    let (capacity, cause) = (usage.quota, SpaceCause::Quota)
        .min((usage.map / COPIES, SpaceCause::Map))
        .min((whole_share / COPIES, SpaceCause::Disk));
    let available = free.saturating_add(state_files + log_file + fixed_files);
    let (log_max, share) = split(available, log_file.saturating_sub(usage.log_overhead));
    let free_pages = usage.state_file.saturating_sub(state_used);
    let growable = free.saturating_add(free_pages).saturating_sub(margin / 4 * 3);
    Budget {
        capacity,
        cause,
        // The log cannot use the free pages of the state.
        limit: if free < margin { 0 } else { capacity.min(share / COPIES) },
        log_max,
        replay_max: share.min(usage.map) / 2,
        growable: growable.min(usage.map.saturating_sub(state_used)),
        writable: free.saturating_sub(margin / 2),
    }
}

/// Returns the limit of the cluster: the least capacity of its voters, present or not.
///
/// Other files on a disk count only if every majority includes such a disk. A minority falls behind
/// instead. `followers` are the members that respond to the leader.
pub(crate) fn cluster_limit(
    reports: &SpaceReports,
    voters: &BTreeSet<NodeId>,
    followers: &BTreeSet<NodeId>,
) -> Option<SpaceLimit> {
    let voting = || reports.iter().filter(|(node, _)| voters.contains(node));
    let present = voting().filter(|(node, _)| followers.contains(node));
    let mut needed = Vec::from_iter(present.map(|(node, report)| report.limit(*node)));
    needed.sort_by_key(|limit| Reverse(limit.bytes));
    needed.truncate(voters.len() / 2);
    voting().map(|(node, report)| report.capacity(*node)).chain(needed).min()
}

/// Returns whether a snapshot of a state of `stored` bytes fits a follower with this limit that has
/// stopped replaying. A full store is slightly above its limit.
pub(crate) fn snapshot_fits(stored: u64, limit: u64) -> bool {
    stored <= limit.saturating_add(limit / 8)
}

/// Returns an estimate of how much `bytes` of log entries add to the state.
pub(crate) fn entries_growth(bytes: u64) -> u64 {
    COPIES * bytes
}

/// Returns how many bytes of history to keep, or `None` to keep all of it. `history` is the part of
/// `used` that a compaction at the current revision would free.
///
/// History may take three quarters of the space that the current data leave below `limit`. It is
/// then compacted to half of that space. If the current data alone exceed the limit, no compaction
/// lets writes resume, so the history is kept. The exception is a state beyond `capacity` that is
/// mostly history, as after a large delete.
pub(crate) fn history_to_keep(used: u64, history: u64, limit: u64, capacity: u64) -> Option<u64> {
    let current = used.saturating_sub(history);
    let within = |limit: u64| {
        let spare = limit.checked_sub(current)?;
        (history > (spare / 4 * 3).max(limit / NEGLIGIBLE_PARTS)).then_some(spare / 2)
    };
    let is_mostly_history = used >= capacity && history > current;
    within(limit.min(capacity)).or(within(capacity)).or(is_mostly_history.then_some(0))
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

/// Returns the space that is kept free on a disk of `total` bytes. The reserve file has the same
/// size.
pub(crate) fn margin(total: u64) -> u64 {
    (32 << 20).min(total / 32)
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
        let (fixed_files, log_overhead) = (margin(total), (16 * MIB).min(total / 32));
        let (quota, log_max, map) = (8 * GIB, 2 * GIB, 32 * GIB);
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
    fn the_limit_follows_the_free_space_on_a_disk_of_any_size() {
        for total in [GIB, 20 * GIB, 100_000 * GIB] {
            let usage = Usage { free: 200 * MIB, fixed_files: 0, ..empty(total) };
            assert_eq!(divide(&usage).limit / MIB, 36);
        }
        // What ext4 leaves of 1 GiB, with its blocks for root.
        let ext4 = Usage { free: 906 * MIB, fixed_files: 0, ..empty(973 * MIB) };
        assert!(divide(&ext4).limit >= 250 * MIB);
    }

    #[test]
    fn other_files_lower_the_limit_but_not_the_capacity() {
        let sparse = Usage { state_used: MIB, ..holding(empty(100 * GIB), GIB) };
        let budget = divide(&Usage { free: MIB, ..sparse });
        assert_eq!((budget.capacity, budget.limit, budget.writable), (8 * GIB, 0, 0));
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
        let limit = |voters: &[NodeId], followers: &[NodeId]| {
            let [voters, followers] = [voters, followers].map(|it| it.iter().copied().collect());
            cluster_limit(&reports.into(), &voters, &followers).map(|it| (it.node_id, it.bytes))
        };
        assert_eq!(limit(&[1, 2, 3], &[2, 3, 4]), Some((2, 90)));
        assert_eq!(limit(&[1, 2, 3], &[3]), Some((3, 0)), "the other voter is down");
        assert_eq!(limit(&[1, 2, 3, 5, 6], &[2, 3]), Some((3, 0)));
        assert_eq!(limit(&[1, 2, 4], &[2]), Some((4, 5)), "an absent voter counts");
        assert_eq!(limit(&[5], &[4]), None);
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            rng_seed: RngSeed::Fixed(1), cases: 4_096, ..ProptestConfig::default()
        })]

        #[test]
        fn at_the_limit_a_snapshot_a_delete_and_a_defragmentation_fit(
            total in (0..10_u32, 96 * MIB..192 * MIB).prop_map(|(shift, bytes)| bytes << shift),
            percents in prop::array::uniform2(0..=35_u64),
        ) {
            let [log_file, others] = percents.map(|percent| total / 100 * percent);
            let new = Usage { log_file, free: empty(total).free - log_file - others, ..empty(total) };
            let limit = divide(&new).limit;
            prop_assume!(limit > 0);
            let full = holding(new, limit);
            let budget = divide(&full);
            prop_assert!(budget.limit == limit && limit <= budget.capacity, "{budget:?}");
            let free = full.free - budget.log_max.saturating_sub(log_file);
            prop_assert!(fits(2 * limit, limit, free, total), "a snapshot and its state");
            let (paused, largest) = (free + limit - budget.replay_max, limit + limit / 8);
            prop_assert!(fits(largest, largest, paused, total) && largest < budget.replay_max);
            prop_assert!(budget.growable >= delete_growth_max(limit), "{budget:?}");
            // The node's own copies must not make it reject writes or compact history.
            let copying = Usage { free: full.free - 2 * limit, state_files: 3 * limit, ..full };
            prop_assert_eq!(divide(&copying).limit, limit);
            let deleted = holding(new, limit + delete_growth_max(limit));
            let compacted = divide(&Usage { state_used: 0, ..deleted });
            prop_assert!(compacted.limit == limit && compacted.writable > 0, "{compacted:?}");
        }

        #[test]
        fn history_is_compacted_exactly_when_that_lets_writes_continue(
            current in 0..2_000_u64, history in 0..2_000_u64, limit in 0..=1_024_u64,
        ) {
            let (used, capacity) = (current + history, 1_024);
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
