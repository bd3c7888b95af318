//! Checks whether this node's log continues another node's state.
//!
//! A state ends at one log entry. A log continues it if it contains that entry, with the same index
//! and term, or begins right after it. Applying any other log would produce a state that no member
//! has. The index alone is not enough, because a directory copied from a member with another
//! history, or from a cluster before a restore, may end at an index that the log also contains.

use openraft::storage::RaftLogReader as _;

use super::RaftSnapshots;
use crate::consensus::log_id_from_openraft;
use crate::types::LogId;

/// The reason why the log does not continue a state.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(in crate::actors) enum LogGap {
    /// The entries after the state have been purged.
    #[error("it ends at entry {index}, and the log begins after entry {purged}")]
    Removed {
        /// The state's last index.
        index: u64,
        /// The last purged index.
        purged: u64,
    },
    /// The log ends before the state does.
    #[error("it ends at entry {index}, and the log of its cluster at entry {last}")]
    Beyond {
        /// The state's last index.
        index: u64,
        /// The last index of the log, or 0 if it is empty.
        last: u64,
    },
    /// The log has an entry of another term at that index.
    #[error("its entry {index} has term {theirs}, but the log's entry has term {ours}")]
    Other {
        /// The state's last index.
        index: u64,
        /// The term of that entry in the log.
        ours: u64,
        /// The term of that entry in the state.
        theirs: u64,
    },
    /// The log could not be read at that index.
    #[error("entry {index} could not be looked up in the log: {reason}")]
    Unreadable {
        /// The state's last index.
        index: u64,
        /// The read error.
        reason: String,
    },
}

impl RaftSnapshots {
    /// Checks that this node's log continues a state whose last entry is `held`.
    pub(in crate::actors) async fn continues(&self, held: LogId) -> Result<(), LogGap> {
        let metrics = self.engine.metrics();
        let purged = metrics.purged.as_ref().map(log_id_from_openraft);
        let last = metrics.last_log_index;
        let index = held.index;
        if let Some(decided) = decide_by_bounds(held, purged, last) {
            return decided;
        }
        let read = self.engine.log().reader().try_get_log_entries(index..=index).await;
        let entries =
            read.map_err(|error| LogGap::Unreadable { index, reason: error.to_string() })?;
        match entries.first().map(|entry| log_id_from_openraft(&entry.log_id)) {
            Some(ours) => same_term(held, ours),
            // The entry has just been purged.
            None => Err(LogGap::Removed { index, purged: index }),
        }
    }
}

/// Decides from the bounds of the log alone. Returns `None` if the entry must be read.
fn decide_by_bounds(
    held: LogId,
    purged: Option<LogId>,
    last: Option<u64>,
) -> Option<Result<(), LogGap>> {
    let index = held.index;
    match purged {
        Some(purged) if index < purged.index => {
            Some(Err(LogGap::Removed { index, purged: purged.index }))
        }
        Some(purged) if index == purged.index => Some(same_term(held, purged)),
        _ if last.is_none_or(|last| index > last) => {
            Some(Err(LogGap::Beyond { index, last: last.unwrap_or(0) }))
        }
        _ => None,
    }
}

fn same_term(held: LogId, ours: LogId) -> Result<(), LogGap> {
    if held.term == ours.term {
        return Ok(());
    }
    Err(LogGap::Other { index: held.index, ours: ours.term, theirs: held.term })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(term: u64, index: u64) -> LogId {
        LogId { term, index }
    }

    #[test]
    fn a_log_continues_a_state_within_its_bounds_and_with_the_same_term() {
        let purged = Some(id(2, 10));
        for (held, decided) in [
            (id(2, 9), Some(Err(LogGap::Removed { index: 9, purged: 10 }))),
            (id(2, 10), Some(Ok(()))),
            (id(1, 10), Some(Err(LogGap::Other { index: 10, ours: 2, theirs: 1 }))),
            (id(2, 11), None),
            (id(2, 20), None),
            (id(2, 21), Some(Err(LogGap::Beyond { index: 21, last: 20 }))),
        ] {
            assert_eq!(decide_by_bounds(held, purged, Some(20)), decided, "{held:?}");
        }
        assert_eq!(decide_by_bounds(id(1, 1), None, Some(1)), None);
        let beyond = LogGap::Beyond { index: 1, last: 0 };
        assert_eq!(decide_by_bounds(id(1, 1), None, None), Some(Err(beyond)));
        assert_eq!(same_term(id(3, 7), id(3, 7)), Ok(()));
    }
}
