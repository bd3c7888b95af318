//! The metrics of the disk.

use metrics::Unit;

use super::metric::{BATCH_COUNTS, DISK_SECONDS, LONG_SECONDS, Metric, counter, gauge, histogram};

/// Begin to sync.
pub const LOG_COMMIT_SECONDS: Metric = histogram(
    "chainfire_log_commit_seconds",
    Unit::Seconds,
    DISK_SECONDS,
    "One write of the log, from its begin until the disk has confirmed the sync.",
);

/// From a segment of the journal into the tables.
pub const LOG_CHECKPOINT_SECONDS: Metric = histogram(
    "chainfire_log_checkpoint_seconds",
    Unit::Seconds,
    DISK_SECONDS,
    "One transaction that puts entries from the log's journal into its tables.",
);

/// Entries in a write.
pub const LOG_COMMIT_ENTRIES: Metric = histogram(
    "chainfire_log_commit_entries",
    Unit::Count,
    BATCH_COUNTS,
    "Entries in one write of the log.",
);

/// Encoded entries.
pub const LOG_WRITTEN_BYTES: Metric =
    counter("chainfire_log_written_bytes_total", "Bytes of entries written to the log.");

/// Begin to sync.
pub const STATE_COMMIT_SECONDS: Metric = histogram(
    "chainfire_state_commit_seconds",
    Unit::Seconds,
    DISK_SECONDS,
    "One transaction of the state, from its begin until the disk has confirmed the sync.",
);

/// Changes in a transaction.
pub const STATE_COMMIT_CHANGES: Metric = histogram(
    "chainfire_state_commit_changes",
    Unit::Count,
    BATCH_COUNTS,
    "Changes written by one transaction of the state.",
);

/// Label: `environment`, `log` or `state`.
pub const DATABASE_BYTES: Metric =
    gauge("chainfire_database_bytes", Unit::Bytes, "Size of the database file on the disk.");

/// Label: `environment`, `log` or `state`.
pub const DATABASE_USED_BYTES: Metric = gauge(
    "chainfire_database_used_bytes",
    Unit::Bytes,
    "Bytes of the database file that hold data; the rest is free for new data.",
);

/// Label: `environment`, `log` or `state`.
pub const DATABASE_LIMIT_BYTES: Metric = gauge(
    "chainfire_database_limit_bytes",
    Unit::Bytes,
    "Size beyond which the database file does not grow; a node that reaches it stops.",
);

/// Label: `environment`, `log` or `state`.
pub const OPEN_READ_TRANSACTIONS: Metric = gauge(
    "chainfire_open_read_transactions",
    Unit::Count,
    "Read transactions open on the database; an old one keeps its space from being reused.",
);

/// No label.
pub const SPACE_USED_BYTES: Metric = gauge(
    "chainfire_space_used_bytes",
    Unit::Bytes,
    "Bytes that count against the space quota: pages of the state that hold something, and changes \
     that are not written yet.",
);

/// The least of the quota, a third of the map, and the share of the disk.
pub const SPACE_LIMIT_BYTES: Metric = gauge(
    "chainfire_space_limit_bytes",
    Unit::Bytes,
    "Bytes from which on writes are refused with NoSpace.",
);

/// 0 or 1.
pub const NO_SPACE: Metric = gauge(
    "chainfire_no_space",
    Unit::Count,
    "Whether this node is full: 1 yes, 0 no. While a member is, the leader refuses what adds.",
);

/// See ADR 0015.
pub const STAGED_DELETES: Metric = gauge(
    "chainfire_staged_deletes",
    Unit::Count,
    "Deletes of many keys that are visible and still being written out.",
);

/// No label.
pub const HISTORY_REVISIONS: Metric = gauge(
    "chainfire_history_revisions",
    Unit::Count,
    "Revisions that can still be read; older ones are compacted.",
);

/// No label.
pub const LEASES: Metric =
    gauge("chainfire_leases", Unit::Count, "Leases; at most 1048576, half of one user.");

/// See ADR 0010.
pub const UNSETTLED_VERSIONS: Metric = gauge(
    "chainfire_unsettled_versions",
    Unit::Count,
    "Versions of keys that are read from the snapshot the state was built from, until they are in \
     the database.",
);

/// Label: `kind`, `built` or `installed`.
pub const SNAPSHOTS: Metric =
    counter("chainfire_snapshots_total", "Snapshots that were built, or received and installed.");

/// Label: `kind`, `built` or `installed`.
pub const SNAPSHOT_SECONDS: Metric = histogram(
    "chainfire_snapshot_seconds",
    Unit::Seconds,
    LONG_SECONDS,
    "How long a snapshot took to build or to install.",
);

/// Label: `kind`, `built` or `installed`.
pub const SNAPSHOT_BYTES: Metric = gauge(
    "chainfire_snapshot_bytes",
    Unit::Bytes,
    "Size of the last snapshot that was built or installed.",
);

/// No label.
pub const SNAPSHOT_RECEIVED_BYTES: Metric = counter(
    "chainfire_snapshot_received_bytes_total",
    "Bytes of snapshots that this node received from other nodes.",
);

/// Label: `kind`, `state` or `snapshot`.
pub const DAMAGE_FOUND: Metric = counter(
    "chainfire_damage_found_total",
    "Reads that met something stored which is not what was written.",
);

/// No label.
pub const SCRUBBED_BYTES: Metric =
    counter("chainfire_scrubbed_bytes_total", "Bytes that the scrub of the state read.");

/// No label.
pub const SCRUBS: Metric = counter(
    "chainfire_scrubs_total",
    "Passes of the scrub over all of the state that found nothing wrong.",
);

/// No label.
pub const SCRUB_SECONDS: Metric = gauge(
    "chainfire_scrub_last_seconds",
    Unit::Seconds,
    "How long the last complete pass of the scrub took; 0 before the first.",
);

/// All of them.
pub(super) const ALL: &[Metric] = &[
    LOG_COMMIT_SECONDS,
    LOG_CHECKPOINT_SECONDS,
    LOG_COMMIT_ENTRIES,
    LOG_WRITTEN_BYTES,
    STATE_COMMIT_SECONDS,
    STATE_COMMIT_CHANGES,
    DATABASE_BYTES,
    DATABASE_USED_BYTES,
    DATABASE_LIMIT_BYTES,
    OPEN_READ_TRANSACTIONS,
    SPACE_USED_BYTES,
    SPACE_LIMIT_BYTES,
    NO_SPACE,
    STAGED_DELETES,
    HISTORY_REVISIONS,
    LEASES,
    UNSETTLED_VERSIONS,
    SNAPSHOTS,
    SNAPSHOT_SECONDS,
    SNAPSHOT_BYTES,
    SNAPSHOT_RECEIVED_BYTES,
    DAMAGE_FOUND,
    SCRUBBED_BYTES,
    SCRUBS,
    SCRUB_SECONDS,
];
