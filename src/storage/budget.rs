//! How a node's disk is shared among its state, log, snapshots and audit files. Pure.
//!
//! ```text
//! | other programs | margin | audit | log | state                                            |
//!                                         |--- 1/3: history gives way, so that copies fit
//!                                         |---------------------------- writes are refused --|
//! ```
//!
//! The budget is what the node holds plus what is free, so other programs shrink it, and so does
//! work in progress such as a snapshot that arrives. Finished snapshot files count as free, because
//! they are dropped when space is short. Database files never shrink: free pages of the state serve
//! only the state, and those of the log only the log.

/// The most that is left free on a disk, and the share of a small one.
const MARGIN_BYTES_MAX: u64 = 256 << 20;
const MARGIN_PARTS: u64 = 16;
/// The share of the budget for the log.
const LOG_PARTS: u64 = 8;
/// The share of a disk that the audit files are expected to grow by, at most.
const AUDIT_PARTS: u64 = 8;
/// Installing a snapshot takes the old state, the file and the new state.
const COPIES: u64 = 3;

/// What was measured and configured, in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Usage {
    /// The size of the file system.
    pub(crate) total: u64,
    /// What this process may still take of it.
    pub(crate) free: u64,
    /// The pages of the state that hold something.
    pub(crate) state_used: u64,
    /// The state's file.
    pub(crate) state_file: u64,
    /// The log's file.
    pub(crate) log_file: u64,
    /// The finished snapshot files.
    pub(crate) snapshot_files: u64,
    /// How much the audit files may still grow.
    pub(crate) audit_growth: u64,
    /// The configured limit of the state.
    pub(crate) quota: u64,
    /// The configured limit of the log.
    pub(crate) log_max: u64,
}

/// How a disk is divided. Sizes are in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Budget {
    /// The largest state that this member could hold with the disk to itself. At this size the
    /// cluster refuses writes.
    pub capacity: u64,
    /// The largest state that it can hold now. At this size it asks for no more writes.
    pub state_max: u64,
    /// From this size of the state on, history is kept by count only, no longer by age.
    pub history_max: u64,
    /// From this size on, the log is purged whoever lacks the entries.
    pub log_max: u64,
    /// Whether there is space for snapshots that nobody has asked for.
    pub keeps_snapshots: bool,
    /// Whether so little of the disk is free that no compaction would let the state grow.
    pub is_nearly_full: bool,
    /// How much may still be written before the member takes no more entries.
    pub writable: u64,
}

/// Divides the disk.
pub(crate) fn divide(usage: &Usage) -> Budget {
    let Usage { total, free, state_used, state_file, log_file, snapshot_files, .. } = *usage;
    let margin = margin(total);
    let set_aside = margin + usage.audit_growth.min(total / AUDIT_PARTS);
    // What the log may hold of `usable`, and what that leaves. The log's file also has free pages, and
    // entries that wait to be purged.
    let split = |usable: u64| {
        let log_max = usage.log_max.min((usable / LOG_PARTS).max(margin / 4));
        (log_max, usable.saturating_sub(log_file.max(log_max + log_max / 2)))
    };
    let held = state_file + log_file + snapshot_files;
    let (log_max, state_room) = split(held.saturating_add(free).saturating_sub(set_aside));
    let capacity = usage.quota.min(split(total.saturating_sub(set_aside)).1);
    // Free pages may be too scattered for a large value, so some of the disk must be free as well.
    let is_nearly_full = free + snapshot_files < margin / 2;
    let state_max =
        capacity.min(if is_nearly_full { state_used.min(state_room) } else { state_room });
    // Two snapshots are kept, while a third is written.
    let spare = state_room.saturating_sub(state_file.max(state_used));
    Budget {
        capacity,
        state_max,
        history_max: (state_max / 4 * 3).min(state_room / COPIES),
        log_max,
        keeps_snapshots: spare / COPIES >= state_used,
        is_nearly_full,
        writable: free.saturating_sub(reserve_file(total) / 2),
    }
}

/// Whether a state is so close to its limit that it gives up the history that it should keep.
pub(crate) fn is_critical(used_bytes: u64, limit_bytes: u64) -> bool {
    used_bytes >= limit_bytes / 8 * 7
}

/// What is left free of a disk of `total` bytes.
pub(crate) fn margin(total: u64) -> u64 {
    MARGIN_BYTES_MAX.min(total / MARGIN_PARTS)
}

/// The size of the file that is given up when another program has filled the disk.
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

    fn empty(total: u64) -> Usage {
        let (audit_growth, quota, log_max) = (256 * MIB, 8 * GIB, 2 * GIB);
        Usage { total, free: total, audit_growth, quota, log_max, ..Usage::default() }
    }

    #[test]
    fn on_a_large_disk_the_settings_decide() {
        let budget = divide(&empty(100 * GIB));
        assert_eq!((budget.capacity, budget.state_max), (8 * GIB, 8 * GIB));
        assert_eq!((budget.history_max, budget.log_max), (6 * GIB, 2 * GIB));
        assert!(budget.keeps_snapshots);
    }

    #[test]
    fn on_a_small_disk_the_log_and_history_shrink() {
        let budget = divide(&empty(GIB));
        assert_eq!((budget.log_max, budget.state_max), (104 * MIB, 676 * MIB));
        assert_eq!(budget.history_max, budget.state_max / 3);
        let grown =
            Usage { state_used: 200 * MIB, state_file: 250 * MIB, free: 774 * MIB, ..empty(GIB) };
        assert_eq!(divide(&grown).state_max, budget.state_max);
        assert!(!divide(&grown).keeps_snapshots);
    }

    #[test]
    fn another_program_lowers_the_limit_but_not_the_capacity() {
        let ours = Usage { state_used: MIB, state_file: GIB, ..empty(100 * GIB) };
        let budget = divide(&Usage { free: MIB, ..ours });
        assert_eq!((budget.capacity, budget.state_max, budget.writable), (8 * GIB, MIB, 0));
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn whatever_is_allowed_fits_on_the_disk(total in 256 * MIB..64 * GIB, shares in prop::array::uniform4(0..=20_u64)) {
            let [state_file, log_file, snapshot_files, others] = shares.map(|share| total / 100 * share);
            let free = total - state_file - log_file - snapshot_files - others;
            let budget = divide(&Usage { free, state_file, log_file, snapshot_files, ..empty(total) });
            let allowed = budget.state_max + budget.log_max.max(log_file);
            prop_assert!(allowed + others + margin(total) <= total, "{budget:?}");
            prop_assert!(budget.history_max <= budget.state_max && budget.state_max <= budget.capacity);
        }
    }
}
