//! The metrics of consensus.

use metrics::Unit;

use super::metric::{Metric, counter, gauge};

/// 0 or 1.
pub const HAS_LEADER: Metric = gauge(
    "chainfire_raft_has_leader",
    Unit::Count,
    "Whether the node knows a leader: 1 yes, 0 no. Without one it takes no writes.",
);

/// 0 or 1.
pub const IS_LEADER: Metric =
    gauge("chainfire_raft_is_leader", Unit::Count, "Whether the node is the leader: 1 yes, 0 no.");

/// Seen by this node since it started.
pub const LEADER_CHANGES: Metric = counter(
    "chainfire_raft_leader_changes_total",
    "How often the node saw a leader that was not the one before.",
);

/// Seen by this node since it started.
pub const LEADERS_SEEN: Metric = counter(
    "chainfire_raft_leaders_seen_total",
    "How often the node found a leader, including the previous one after an election or a time \
     without a leader.",
);

/// Raft's term.
pub const TERM: Metric =
    gauge("chainfire_raft_term", Unit::Count, "The current term; it grows with every election.");

/// Log index.
pub const PROPOSALS_COMMITTED: Metric = counter(
    "chainfire_raft_proposals_committed_total",
    "Log entries known to be committed, counted from the first entry of the cluster.",
);

/// Log index.
pub const PROPOSALS_APPLIED: Metric = counter(
    "chainfire_raft_proposals_applied_total",
    "Log entries applied to the state, counted from the first entry of the cluster.",
);

/// Proposals of this node.
pub const PROPOSALS_PENDING: Metric = gauge(
    "chainfire_raft_proposals_pending",
    Unit::Count,
    "Writes proposed by this node and not yet answered.",
);

/// Proposals of this node.
pub const PROPOSALS_FAILED: Metric = counter(
    "chainfire_raft_proposals_failed_total",
    "Writes proposed by this node that ended without the state machine's answer.",
);

/// Entries.
pub const APPLY_LAG: Metric = gauge(
    "chainfire_raft_apply_lag_entries",
    Unit::Count,
    "Committed log entries that the node has not applied yet.",
);

/// Index of the last log entry.
pub const LAST_LOG_INDEX: Metric =
    gauge("chainfire_raft_last_log_index", Unit::Count, "Index of the last entry in the log.");

/// What a follower may lack at most without being given a snapshot begins after it.
pub const PURGED_LOG_INDEX: Metric = gauge(
    "chainfire_raft_purged_log_index",
    Unit::Count,
    "Index of the last entry that the log no longer has.",
);

/// All of them.
pub(super) const ALL: &[Metric] = &[
    HAS_LEADER,
    IS_LEADER,
    LEADER_CHANGES,
    LEADERS_SEEN,
    TERM,
    PROPOSALS_COMMITTED,
    PROPOSALS_APPLIED,
    PROPOSALS_PENDING,
    PROPOSALS_FAILED,
    APPLY_LAG,
    LAST_LOG_INDEX,
    PURGED_LOG_INDEX,
];
