//! When to build a snapshot, and how much log to keep: pure decisions.
//!
//! The log is the only cheap way to bring a follower up to date, and openraft cannot safely give a
//! snapshot to a live follower under load (its issue 2116). So entries stay until every
//! follower has them, with a margin, and for as long as a join holds them. When the log reaches its
//! limit in bytes, followers and joins that need older entries are given up.
//!
//! # What must stay true
//! - Purging needs no disk space. While there is space and the log is below its limit, it stops at the
//!   last snapshot file of a small state, so that a new member can begin with that file.
//! - A large state is written to a file only on request: a join uses a file only while it is recent.
//! - Never purge past what the state has on its own disk: after a crash those entries are applied
//!   again.

/// Bytes of entries that are worth a snapshot of a state that is no larger, however few the entries are.
const MUCH_BYTES: u64 = 16 * 1_024 * 1_024;
/// The largest state that gets periodic snapshots.
const SMALL_STATE_BYTES_MAX: u64 = 32 * 1_024 * 1_024;

/// What the decision rests on. Indexes are of the last entry that ...
#[derive(Clone, Debug, Default)]
pub(super) struct RetentionInput {
    /// ... the last snapshot holds.
    pub(super) snapshot: Option<u64>,
    /// Whether there is space for snapshot files that nobody has asked for.
    pub(super) keeps_snapshots: bool,
    /// ... the state has on its disk.
    pub(super) durable: Option<u64>,
    /// ... was purged.
    pub(super) purged: Option<u64>,
    /// ... each follower is known to have; empty unless this node leads.
    pub(super) followers: Vec<Option<u64>>,
    /// ... a join needs before every later one; none when nobody joins.
    pub(super) held: Option<u64>,
    /// The last entry in the log.
    pub(super) last: Option<u64>,
    /// Bytes the entries take.
    pub(super) log_bytes: u64,
    /// Bytes at which followers are given up.
    pub(super) log_bytes_max: u64,
    /// Bytes the state takes: about what a snapshot costs to write.
    pub(super) state_bytes: u64,
    /// Entries after which a snapshot is due, if it is worth its cost; fewer when they are large.
    pub(super) snapshot_every_entries: u64,
    /// The last entry the state has applied.
    pub(super) applied: Option<u64>,
    /// Entries kept behind everybody's need, so that a follower that was away for a moment finds
    /// them.
    pub(super) kept_entries: u64,
}

/// Whether to build a snapshot now.
///
/// A snapshot writes the whole state, so one is due only for a small state, and when the log since the
/// last one has grown as large as that state. A log at half its cap does not wait for that when the last
/// snapshot alone stands in the way of purging it; one that comes near its cap has one not much older, so
/// that it can be purged at once when it is there.
pub(super) fn is_snapshot_due(input: &RetentionInput) -> bool {
    let is_wanted = input.keeps_snapshots && input.state_bytes <= SMALL_STATE_BYTES_MAX;
    let Some(applied) = input.applied.filter(|_| is_wanted) else { return false };
    let since = applied.saturating_sub(input.snapshot.unwrap_or(0));
    let bytes_since = since.saturating_mul(entry_bytes(input));
    let has_passed = |bytes| since >= input.snapshot_every_entries || bytes_since >= bytes;
    let (half, quarter) = (input.log_bytes_max / 2, input.log_bytes_max / 4);
    has_passed(MUCH_BYTES) && bytes_since >= input.state_bytes
        || has_passed(quarter) && input.log_bytes >= half && unneeded(input) > input.snapshot
        || input.log_bytes >= half + quarter && bytes_since >= quarter
}

/// Whether an existing snapshot file that ends at `last` makes a new one unnecessary.
pub(super) fn is_snapshot_recent(input: &RetentionInput, last: Option<u64>) -> bool {
    !is_snapshot_due(&RetentionInput { snapshot: last, ..input.clone() })
}

/// The index up to which to purge (inclusive), or none when there is nothing worth purging.
pub(super) fn purge_up_to(input: &RetentionInput) -> Option<u64> {
    let mut up_to = unneeded(input)?;
    if input.log_bytes <= input.log_bytes_max {
        if input.keeps_snapshots {
            let is_small = input.state_bytes <= SMALL_STATE_BYTES_MAX;
            up_to = up_to.min(if is_small { input.snapshot? } else { older_half(input)? });
        }
        up_to = up_to.checked_sub(input.kept_entries)?;
    }
    match input.purged {
        Some(purged) if up_to <= purged => None,
        _ => Some(up_to),
    }
}

/// Where a large state may purge. Its log grows until it is as large as the state, beyond which a snapshot
/// is cheaper to send, or to half its cap. Then the older half goes.
fn older_half(input: &RetentionInput) -> Option<u64> {
    let bytes_max = input.state_bytes.min(input.log_bytes_max / 2);
    let newer_half = bytes_max / 2 / entry_bytes(input);
    input.last.filter(|_| input.log_bytes >= bytes_max)?.checked_sub(newer_half)
}

/// The last entry that nobody lacks: not the state on its disk, and below the cap no follower and
/// no join. Above it, the last one that has to go.
fn unneeded(input: &RetentionInput) -> Option<u64> {
    let mut up_to = input.durable?;
    if input.log_bytes > input.log_bytes_max {
        return Some(up_to.min(over_the_cap(input)?));
    }
    for follower in &input.followers {
        up_to = up_to.min((*follower)?);
    }
    if let Some(held) = input.held {
        up_to = up_to.min(held.saturating_add(input.kept_entries));
    }
    Some(up_to)
}

/// What to give up to come back to three quarters of the cap, by the average size of an entry.
fn over_the_cap(input: &RetentionInput) -> Option<u64> {
    let first = input.purged.map_or(0, |purged| purged + 1);
    let entries = input.last?.checked_sub(first)? + 1;
    let excess = input.log_bytes.saturating_sub(input.log_bytes_max / 4 * 3);
    Some(first + (excess / entry_bytes(input)).min(entries - 1))
}

/// The average size of an entry in the log, at least 1.
fn entry_bytes(input: &RetentionInput) -> u64 {
    let first = input.purged.map_or(0, |purged| purged + 1);
    let entries = input.last.map_or(0, |last| (last + 1).saturating_sub(first));
    (input.log_bytes / entries.max(1)).max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ample() -> RetentionInput {
        RetentionInput {
            snapshot: Some(100_000),
            keeps_snapshots: true,
            durable: Some(100_000),
            purged: None,
            followers: vec![Some(100_000), Some(100_000)],
            held: None,
            last: Some(120_000),
            log_bytes: 1_000,
            log_bytes_max: 1_000_000,
            state_bytes: 100,
            snapshot_every_entries: 20_000,
            applied: Some(120_000),
            kept_entries: 10_000,
        }
    }

    #[test]
    fn a_margin_stays_behind_the_slowest_need() {
        assert_eq!(purge_up_to(&ample()), Some(100_000 - 10_000));
        let slow = RetentionInput { followers: vec![Some(50_000)], ..ample() };
        assert_eq!(purge_up_to(&slow), Some(50_000 - 10_000));
        let held = RetentionInput { held: Some(20_000), ..ample() };
        assert_eq!(purge_up_to(&held), Some(20_000), "a join has what follows its snapshot");
        let lagging_state = RetentionInput { durable: Some(30_000), ..ample() };
        assert_eq!(purge_up_to(&lagging_state), Some(30_000 - 10_000));
    }

    #[test]
    fn a_snapshot_is_due_when_the_log_has_outgrown_the_state() {
        // 20,000 entries since the last one, of 10 bytes each.
        let grown = RetentionInput { log_bytes: 1_200_010, log_bytes_max: 1 << 40, ..ample() };
        assert!(is_snapshot_due(&grown));
        assert!(!is_snapshot_due(&RetentionInput { applied: Some(119_999), ..grown.clone() }));
        let few = RetentionInput { applied: Some(101_000), ..grown.clone() };
        assert!(!is_snapshot_due(&few));
        let large_entries = RetentionInput { log_bytes: 120_001 * MUCH_BYTES / 999, ..few };
        assert!(is_snapshot_due(&large_entries), "as large as many small ones");
        let large_state = RetentionInput { state_bytes: 1_000_000, ..grown.clone() };
        assert!(!is_snapshot_due(&large_state), "it would write more than was written");
        let near_the_cap =
            RetentionInput { log_bytes_max: 2_000_000, durable: Some(119_000), ..large_state };
        assert!(!is_snapshot_due(&near_the_cap), "the followers stand in the way");
        let near_the_cap = RetentionInput { followers: vec![Some(119_000)], ..near_the_cap };
        assert!(is_snapshot_due(&near_the_cap));
        let held = RetentionInput { held: Some(80_000), ..near_the_cap.clone() };
        assert!(!is_snapshot_due(&held), "a join stands in the way");
        let over_the_cap = RetentionInput { log_bytes_max: 1_000_000, ..held.clone() };
        assert!(!is_snapshot_due(&over_the_cap), "the one there is lets go enough");
        let old = RetentionInput { snapshot: Some(1_000), ..over_the_cap };
        assert!(is_snapshot_due(&old));
        let nearly = RetentionInput { log_bytes_max: 1_500_000, ..held };
        assert!(!is_snapshot_due(&nearly), "the last one is recent");
        assert!(is_snapshot_due(&RetentionInput { snapshot: Some(70_000), ..nearly }));
        assert!(!is_snapshot_due(&RetentionInput { applied: None, ..grown }));
    }

    #[test]
    fn a_small_state_is_not_written_again_for_a_few_entries() {
        // Entries of 100 bytes, which fill two thirds of the log's cap.
        let log_bytes = 120_001 * 100;
        let at = |applied| RetentionInput {
            snapshot: Some(10_000),
            durable: Some(applied),
            followers: vec![Some(applied)],
            applied: Some(applied),
            log_bytes,
            log_bytes_max: log_bytes / 2 * 3,
            state_bytes: SMALL_STATE_BYTES_MAX,
            snapshot_every_entries: 100_000,
            ..ample()
        };
        assert!(!is_snapshot_due(&at(10_100)));
        assert!(is_snapshot_due(&at(56_000)), "a quarter of the cap was written since");
    }

    #[test]
    fn a_large_state_purges_the_older_half_of_its_log_without_a_snapshot() {
        const ENTRY_BYTES: u64 = 1_024;
        // The log has `entries` after the purged ones; the other sizes are in entries too.
        let with = |entries: u64, state: u64, cap: u64| RetentionInput {
            snapshot: Some(10),
            purged: Some(1_000_000 - entries),
            last: Some(1_000_000),
            applied: Some(1_000_000),
            durable: Some(1_000_000),
            followers: vec![Some(1_000_000)],
            log_bytes: entries * ENTRY_BYTES,
            state_bytes: state * ENTRY_BYTES,
            log_bytes_max: cap * ENTRY_BYTES,
            ..ample()
        };
        for (state, cap) in [(100_000, 900_000), (900_000, 200_000)] {
            assert_eq!(purge_up_to(&with(99_999, state, cap)), None);
            let grown = with(100_000, state, cap);
            assert_eq!(purge_up_to(&grown), Some(1_000_000 - 50_000 - 10_000));
            assert!(!is_snapshot_due(&grown));
            assert!(!is_snapshot_due(&with(cap + 1, state, cap)));
            let slow = RetentionInput { followers: vec![Some(920_000)], ..grown.clone() };
            assert_eq!(purge_up_to(&slow), Some(920_000 - 10_000));
            assert_eq!(purge_up_to(&RetentionInput { held: Some(900_000), ..grown }), None);
        }
    }

    #[test]
    fn nothing_goes_without_a_snapshot_or_a_durable_state_or_a_followers_word() {
        assert_eq!(purge_up_to(&RetentionInput { snapshot: None, ..ample() }), None);
        assert_eq!(purge_up_to(&RetentionInput { durable: None, ..ample() }), None);
        assert_eq!(purge_up_to(&RetentionInput { followers: vec![None], ..ample() }), None);
        assert_eq!(purge_up_to(&RetentionInput { purged: Some(95_000), ..ample() }), None);
    }

    #[test]
    fn purging_does_not_wait_for_a_snapshot_that_has_no_space_or_is_late() {
        let none = RetentionInput { snapshot: None, ..ample() };
        let tight = RetentionInput { keeps_snapshots: false, ..none.clone() };
        assert_eq!(purge_up_to(&tight), Some(100_000 - 10_000));
        assert!(!is_snapshot_due(&tight));
        assert!(purge_up_to(&RetentionInput { log_bytes: 2_000_000, ..none }).is_some());
    }

    #[test]
    fn above_the_cap_a_dead_follower_is_given_up_but_never_the_durable_state() {
        let full = RetentionInput { followers: vec![Some(10)], log_bytes: 2_000_000, ..ample() };
        let up_to = purge_up_to(&full).expect("something must go");
        assert!(up_to > 10 && up_to <= 100_000, "{up_to}");
        let held = RetentionInput { held: Some(10), ..full.clone() };
        assert_eq!(purge_up_to(&held), Some(up_to), "and so is a join, which starts over");
        let undurable = RetentionInput { durable: Some(5), ..full };
        assert_eq!(purge_up_to(&undurable), Some(5));
    }
}
