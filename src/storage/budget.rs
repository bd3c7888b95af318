//! The disk budget: pure functions that divide a disk among the files of a node.
//!
//! ```text
//! | other files | margin | audit | log | copied pages | state | state | state |
//!                                                     |-limit-|
//! ```
//!
//! 1. A member's limit is the lesser of its quota and the size at which the state fits three times
//!    (`divide`). A snapshot install takes the old state, the file and the new state. A
//!    defragmentation takes one copy, and so do the tombstones of a delete of everything.
//! 2. The leader refuses writes that add data once its state reaches its own limit or that of the
//!    strictest other member.
//! 3. History is compacted before that point, but only if it is large enough for this to help
//!    (`history_to_keep`).
//!
//! Database files never shrink, so a free page can be reused only by the database that holds it.

use crate::types::{NodeId, SpaceUse};

/// How many times the state must fit.
const COPIES: u64 = 3;
/// The most that is set aside for the pages that LMDB copies in a transaction.
const COPIED_PAGES_BYTES_MAX: u64 = 256 << 20;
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
    /// The configured limit of the audit files.
    pub(crate) audit_max: u64,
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
    /// The limit of the state, given the other files on the disk.
    pub limit: u64,
    /// From this size on, the log is purged even if a follower still needs the entries.
    pub log_max: u64,

    /// How much the state can grow by deletes, which the limit does not stop.
    pub growable: u64,
    /// How much may still be written before the member stops accepting entries.
    pub writable: u64,
}

/// Divides the disk.
pub(crate) fn divide(usage: &Usage) -> Budget {
    let Usage { total, free, state_used, state_files, log_file, fixed_files, .. } = *usage;
    let (margin, reserve) = (margin(total), reserve_file(total));
    let audit = |written: u64| usage.audit_max.saturating_sub(written).min(total / 8);
    // Returns the log's limit and the state's share. The log's share includes the entries that are
    // waiting to be purged.
    let split = |usable: u64, log_file: u64| {
        let log_max =
            usage.log_max.min((usable.saturating_sub(usage.log_overhead) / 8).max(margin / 4));
        (log_max, usable.saturating_sub(log_file.max(log_max + log_max / 2 + usage.log_overhead)))
    };
    let limit_of = |share: u64| (share - COPIED_PAGES_BYTES_MAX.min(share / 4)) / COPIES;
    let (_, whole_share) = split(total.saturating_sub(fixed_files + margin + audit(0)), 0);
    let capacity = usage.quota.min(usage.map / COPIES).min(limit_of(whole_share));
    let available = free.saturating_add(state_files + log_file);
    let (log_max, share) =
        split(available.saturating_sub(margin + audit(usage.audit_files)), log_file);
    let free_pages = usage.state_file.saturating_sub(state_used);
    let growable = free.saturating_add(free_pages).saturating_sub(reserve / 4 * 3);
    Budget {
        capacity,
        // The log cannot use the free pages of the state.
        limit: if free < margin / 2 { 0 } else { capacity.min(limit_of(share)) },
        log_max,

        growable: growable.min(usage.map.saturating_sub(state_used)),
        writable: free.saturating_sub(reserve / 2),
    }
}

/// What another member reports to the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Peer {
    pub(crate) node_id: NodeId,
    pub(crate) is_voter: bool,
    pub(crate) space: SpaceUse,
}

/// Returns the peer with the lowest limit that binds the cluster. That is the limit of a member at
/// its capacity, or of a voter that the leader needs for a majority of `voters`. A minority whose
/// disks are filled by other files falls behind instead.
pub(crate) fn strictest(peers: &[Peer], voters: usize) -> Option<Peer> {
    let mut voting: Vec<_> = peers.iter().filter(|peer| peer.is_voter).collect();
    voting.sort_by_key(|peer| std::cmp::Reverse(peer.space.limit_bytes));
    let needed = voting.into_iter().take(voters / 2);
    let full = peers.iter().filter(|peer| peer.space.is_full);
    needed.chain(full).min_by_key(|peer| peer.space.limit_bytes).copied()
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

/// Returns the space that is kept free on a disk of `total` bytes.
pub(crate) fn margin(total: u64) -> u64 {
    (256 << 20).min(total / 16)
}

/// Returns the size of the reserve file, which is released when another program has filled the
/// disk.
pub(crate) fn reserve_file(total: u64) -> u64 {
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
        let fixed_files = 16 * MIB + reserve_file(total);
        let (audit_max, quota, log_max, map) = (384 * MIB, 8 * GIB, 2 * GIB, 32 * GIB);
        let free = total - fixed_files;
        Usage { total, free, fixed_files, audit_max, quota, log_max, map, ..Usage::default() }
    }

    fn holding(usage: Usage, state: u64) -> Usage {
        let free = usage.free - state;
        Usage { free, state_used: state, state_file: state, state_files: state, ..usage }
    }

    #[test]
    fn the_limits_are_those_in_the_manual() {
        let limits = [128 * MIB, GIB, 8 * GIB, 28 * GIB].map(|it| divide(&empty(it)).limit / MIB);
        assert_eq!(limits, [17, 159, 1_947, 8_192]);
    }

    #[test]
    fn other_files_lower_the_limit_but_not_the_capacity() {
        let sparse = Usage { state_used: MIB, ..holding(empty(100 * GIB), GIB) };
        let budget = divide(&Usage { free: MIB, ..sparse });
        assert_eq!((budget.capacity, budget.limit, budget.writable), (8 * GIB, 0, 0));
    }

    #[test]
    fn a_minority_binds_the_cluster_only_at_its_capacity() {
        let peer = |node_id, limit_bytes, is_voter, is_full| Peer {
            node_id,
            is_voter,
            space: SpaceUse { used_bytes: 5, limit_bytes, is_full },
        };
        let (large, short) = (peer(2, 90, true, false), peer(3, 0, true, false));
        let (full, learner) = (peer(4, 5, false, true), peer(5, 0, false, false));
        assert_eq!(strictest(&[short, large, learner], 3), Some(large));
        assert_eq!(strictest(&[short], 3), Some(short), "the other voter is down");
        assert_eq!(strictest(&[short, large], 5), Some(short));
        assert_eq!(strictest(&[large, full], 2), Some(full));
        assert_eq!(strictest(&[learner], 1), None);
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
