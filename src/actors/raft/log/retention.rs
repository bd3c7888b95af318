//! Decides how much log to retain. Pure.
//!
//! The log is the only cheap way for a follower to catch up, and openraft cannot safely send a
//! snapshot to a live follower under load (openraft issue 2116). So entries are retained, with a
//! margin, until every follower has them and no join or archive needs them. When the log reaches
//! its size limit, it is purged even if followers or joins still need the entries.
//!
//! # Invariants
//! - Purging needs no disk space.
//! - Never purge past the last entry that the state has flushed, because later entries are replayed
//!   after a crash.

/// The maximum size of the tail, which is retained even if no member is known to need it.
const TAIL_BYTES_MAX: u64 = 64 << 20;

/// An entry larger than this counts as several in the margin.
const KEPT_ENTRY_BYTES: u64 = 8 << 10;

/// The inputs of the decision.
#[derive(Clone, Debug, Default)]
pub(super) struct RetentionInput {
    /// The last index that the state has flushed.
    pub(super) durable: Option<u64>,
    /// The last purged index.
    pub(super) purged: Option<u64>,
    /// The match index of each follower. Empty unless this node leads.
    pub(super) followers: Vec<Option<u64>>,
    /// The last index that a join or the archive has, or `None` if neither needs the log.
    pub(super) held: Option<u64>,
    /// The last index in the log.
    pub(super) last: Option<u64>,
    /// The size of the log.
    pub(super) log_bytes: u64,
    /// The size above which the log is no longer retained for followers.
    pub(super) log_bytes_max: u64,
    /// The size of the state, which approximates the cost of sending a snapshot.
    pub(super) state_bytes: u64,
    /// The length that the log of a small state reaches before it is purged.
    pub(super) snapshot_every_entries: u64,

    /// The margin: extra entries that are retained so that a briefly absent follower can catch up.
    pub(super) kept_entries: u64,
}

/// Returns the index up to which to purge (inclusive), or `None` if nothing is worth purging.
pub(super) fn purge_up_to(input: &RetentionInput) -> Option<u64> {
    let mut up_to = unneeded(input)?;
    if input.log_bytes <= input.log_bytes_max {
        up_to = up_to.min(older_half(input)?).checked_sub(margin(input))?;
    }
    match input.purged {
        Some(purged) if up_to <= purged => None,
        _ => Some(up_to),
    }
}

/// Returns the number of extra entries to retain.
fn margin(input: &RetentionInput) -> u64 {
    input.kept_entries.min(input.kept_entries.saturating_mul(KEPT_ENTRY_BYTES) / entry_bytes(input))
}

/// Returns the end of the older half of the tail, once the tail is full. Every member retains a
/// tail, because only the leader knows what the others lack. Within limits, the tail grows to the
/// size of the state, beyond which a snapshot is cheaper to send.
fn older_half(input: &RetentionInput) -> Option<u64> {
    let bytes_min = input.snapshot_every_entries.saturating_mul(entry_bytes(input));
    let bytes_max =
        input.state_bytes.max(bytes_min).min(TAIL_BYTES_MAX).min(input.log_bytes_max / 2);
    let newer_half = bytes_max / 2 / entry_bytes(input);
    input.last.filter(|_| input.log_bytes >= bytes_max)?.checked_sub(newer_half)
}

/// Returns the last index that the flushed state, the followers and the joins no longer need. Above
/// the size limit, returns the last flushed index that must be purged regardless.
fn unneeded(input: &RetentionInput) -> Option<u64> {
    let mut up_to = input.durable?;
    if input.log_bytes > input.log_bytes_max {
        return Some(up_to.min(over_the_cap(input)?));
    }
    for follower in &input.followers {
        up_to = up_to.min((*follower)?);
    }
    if let Some(held) = input.held {
        up_to = up_to.min(held.saturating_add(margin(input)));
    }
    Some(up_to)
}

/// Returns the index to purge to, so that the log shrinks to three quarters of its limit. It is
/// estimated from the average entry size.
fn over_the_cap(input: &RetentionInput) -> Option<u64> {
    let first = input.purged.map_or(0, |purged| purged + 1);
    let entries = input.last?.checked_sub(first)? + 1;
    let excess = input.log_bytes.saturating_sub(input.log_bytes_max / 4 * 3);
    Some(first + (excess / entry_bytes(input)).min(entries - 1))
}

/// Returns the average size of an entry in the log, at least 1.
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
            durable: Some(100_000),
            purged: None,
            followers: vec![Some(100_000), Some(100_000)],
            held: None,
            last: Some(120_000),
            log_bytes: 120_001,
            log_bytes_max: 1_000_000,
            state_bytes: 100,
            snapshot_every_entries: 20_000,

            kept_entries: 10_000,
        }
    }

    #[test]
    fn a_margin_is_retained_before_the_oldest_needed_entry() {
        assert_eq!(purge_up_to(&ample()), Some(100_000 - 10_000));
        let slow = RetentionInput { followers: vec![Some(50_000)], ..ample() };
        assert_eq!(purge_up_to(&slow), Some(50_000 - 10_000));
        let held = RetentionInput { held: Some(20_000), ..ample() };
        assert_eq!(purge_up_to(&held), Some(20_000), "a join has what follows its snapshot");
        let lagging_state = RetentionInput { durable: Some(30_000), ..ample() };
        assert_eq!(purge_up_to(&lagging_state), Some(30_000 - 10_000));
    }

    #[test]
    fn the_older_half_of_a_full_tail_is_purged() {
        const ENTRY_BYTES: u64 = 512;
        // The log has `entries` after the purged ones; the other sizes are in entries too.
        let with = |entries: u64, state: u64, cap: u64| RetentionInput {
            purged: Some(1_000_000 - entries),
            last: Some(1_000_000),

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

            let slow = RetentionInput { followers: vec![Some(920_000)], ..grown.clone() };
            assert_eq!(purge_up_to(&slow), Some(920_000 - 10_000));
            assert_eq!(purge_up_to(&RetentionInput { held: Some(900_000), ..grown }), None);
        }
        assert_eq!(purge_up_to(&with(19_999, 10, 900_000)), None);
        let most = TAIL_BYTES_MAX / ENTRY_BYTES;
        assert_eq!(purge_up_to(&with(most, 900_000, 900_000)), Some(1_000_000 - most / 2 - 10_000));
    }

    #[test]
    fn large_entries_do_not_multiply_the_margin() {
        let large = RetentionInput {
            purged: Some(99_000),
            last: Some(100_000),
            log_bytes: 1_000 << 20,
            log_bytes_max: 2 << 30,
            kept_entries: 2_048,
            ..ample()
        };
        assert_eq!(purge_up_to(&large), Some(100_000 - 32 - 16));
    }

    #[test]
    fn nothing_is_purged_without_a_flushed_state_and_every_match_index() {
        assert_eq!(purge_up_to(&RetentionInput { durable: None, ..ample() }), None);
        assert_eq!(purge_up_to(&RetentionInput { followers: vec![None], ..ample() }), None);
        assert_eq!(purge_up_to(&RetentionInput { purged: Some(95_000), ..ample() }), None);
    }

    #[test]
    fn a_full_log_is_purged_past_a_dead_follower_but_not_the_flushed_state() {
        let full = RetentionInput { followers: vec![Some(10)], log_bytes: 2_000_000, ..ample() };
        let up_to = purge_up_to(&full).expect("something must go");
        assert!(up_to > 10 && up_to <= 100_000, "{up_to}");
        let held = RetentionInput { held: Some(10), ..full.clone() };
        assert_eq!(purge_up_to(&held), Some(up_to), "and so is a join, which starts over");
        let undurable = RetentionInput { durable: Some(5), ..full };
        assert_eq!(purge_up_to(&undurable), Some(5));
    }
}
