//! The metrics of the other nodes.

use metrics::Unit;

use super::metric::{Metric, NETWORK_SECONDS, counter, gauge, histogram};

/// Label: `peer`, the other node's id.
pub const PEER_ROUND_TRIP_SECONDS: Metric = histogram(
    "chainfire_peer_round_trip_seconds",
    Unit::Seconds,
    NETWORK_SECONDS,
    "One call to another node, from sending it until its answer.",
);

/// Label: `peer`, the other node's id.
pub const PEER_PING_SECONDS: Metric = histogram(
    "chainfire_peer_ping_seconds",
    Unit::Seconds,
    NETWORK_SECONDS,
    "Round trips to another node that wait for no disk. The leader measures one each second.",
);

/// Label: `peer`, the other node's id.
pub const PEER_RECEIVED_BYTES: Metric =
    counter("chainfire_peer_received_bytes_total", "Bytes received from another node.");

/// Label: `peer`, the other node's id.
pub const PEER_SENT_BYTES: Metric =
    counter("chainfire_peer_sent_bytes_total", "Bytes sent to another node.");

/// Label: `peer`, the other node's id.
pub const PEER_DISTANCE_SECONDS: Metric = gauge(
    "chainfire_peer_distance_seconds",
    Unit::Seconds,
    "The round trip to another node, as the heartbeats of this node have it; while it leads.",
);

/// No label.
pub const ROUND_TRIP_MAX_SECONDS: Metric = gauge(
    "chainfire_round_trip_max_seconds",
    Unit::Seconds,
    "The longest round trip that the configuration allows for (raft.round_trip_max_ms).",
);

/// Label: `peer`, the other node's id.
pub const PEER_CALLS_FAILED: Metric = counter(
    "chainfire_peer_calls_failed_total",
    "Calls to another node that were not answered in time, or at all.",
);

/// Label: `peer`, the other node's id.
pub const ENTRIES_SENT: Metric = counter(
    "chainfire_entries_sent_total",
    "Log entries sent to another node, counted again when they are sent again.",
);

/// Label: `peer`, the other node's id.
pub const CONSENSUS_SNAPSHOTS_SENT: Metric = counter(
    "chainfire_consensus_snapshots_sent_total",
    "Snapshots that consensus gave to a member whose log had fallen behind; joins need none.",
);

/// Label: `peer`, the follower's id. On the leader; 0 elsewhere.
pub const FOLLOWER_MATCH_INDEX: Metric = gauge(
    "chainfire_raft_follower_match_index",
    Unit::Count,
    "Index of the last log entry that the follower is known to hold; 0 unless this node leads.",
);

/// Label: `peer`, the follower's id. On the leader; 0 elsewhere.
pub const FOLLOWER_LAG_ENTRIES: Metric = gauge(
    "chainfire_raft_follower_lag_entries",
    Unit::Count,
    "Entries of the leader's log that the follower lacks; 0 unless this node leads.",
);

/// Label: `peer`, the follower's id. On the leader; 0 elsewhere.
pub const FOLLOWER_UNHEARD_SECONDS: Metric = gauge(
    "chainfire_raft_follower_unheard_seconds",
    Unit::Seconds,
    "How long ago the follower answered the leader last, or since when it leads; 0 unless this \
     node leads.",
);

/// Label: `peer`, the follower's id.
pub const FOLLOWER_LOST_ENTRIES: Metric = counter(
    "chainfire_raft_follower_lost_entries_total",
    "How often a follower was found to hold less of the log than it had acknowledged.",
);

/// Label: `stage`, the phase, or what the leader knows of the phase `seeding`: `exporting`,
/// `transferring`, `applying`, `applied`, `failing`.
pub const JOINS_OPEN: Metric =
    gauge("chainfire_joins_open", Unit::Count, "Joins under way, by the stage they are in.");

/// Label: `outcome`, `joined`, `failed` or `cancelled`.
pub const JOINS_ENDED: Metric =
    counter("chainfire_joins_total", "Joins that this node, leading, brought to an end.");

/// Label: `node`, the id of the node that joins.
pub const JOIN_SENT_BYTES: Metric = gauge(
    "chainfire_join_sent_bytes",
    Unit::Bytes,
    "Bytes of its snapshot that a joining node has; set on the leader.",
);

/// Label: `node`.
pub const JOIN_TOTAL_BYTES: Metric = gauge(
    "chainfire_join_total_bytes",
    Unit::Bytes,
    "Size of the snapshot that a joining node is given; set on the leader.",
);

/// Label: `node`.
pub const JOIN_BYTES_PER_SECOND: Metric = gauge(
    "chainfire_join_bytes_per_second",
    Unit::Count,
    "How fast a joining node is given its snapshot; set on the leader.",
);

/// Label: `node`.
pub const JOIN_TAIL_ENTRIES: Metric = gauge(
    "chainfire_join_tail_entries",
    Unit::Count,
    "Entries of the leader's log that a joining node lacks; set on the leader.",
);

/// All of them.
pub(super) const ALL: &[Metric] = &[
    PEER_ROUND_TRIP_SECONDS,
    PEER_PING_SECONDS,
    PEER_RECEIVED_BYTES,
    PEER_SENT_BYTES,
    PEER_DISTANCE_SECONDS,
    ROUND_TRIP_MAX_SECONDS,
    PEER_CALLS_FAILED,
    ENTRIES_SENT,
    CONSENSUS_SNAPSHOTS_SENT,
    FOLLOWER_MATCH_INDEX,
    FOLLOWER_LAG_ENTRIES,
    FOLLOWER_UNHEARD_SECONDS,
    FOLLOWER_LOST_ENTRIES,
    JOINS_OPEN,
    JOINS_ENDED,
    JOIN_SENT_BYTES,
    JOIN_TOTAL_BYTES,
    JOIN_BYTES_PER_SECOND,
    JOIN_TAIL_ENTRIES,
];
