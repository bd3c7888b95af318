//! The metrics of the node itself.

use metrics::Unit;

use super::metric::{Metric, counter, gauge};

/// Label: `version`.
pub const BUILD_INFO: Metric = gauge(
    "chainfire_build_info",
    Unit::Count,
    "Always 1; the release that runs is in the label version.",
);

/// Label: `actor`.
pub const MAILBOX_DEPTH: Metric =
    gauge("chainfire_mailbox_depth", Unit::Count, "Messages that wait in an actor's mailbox.");

/// Label: `actor`.
pub const ACTOR_RESTARTS: Metric =
    counter("chainfire_actor_restarts_total", "Actors that failed and were started again.");

/// Label: `actor`. 0 or 1.
pub const ACTOR_UP: Metric = gauge(
    "chainfire_actor_up",
    Unit::Count,
    "Whether the actor is running: 1 yes, 0 while it waits for its restart.",
);

/// Labels: `actor`, `task`.
pub const TASKS_RUNNING: Metric =
    gauge("chainfire_tasks_running", Unit::Count, "Background tasks and threads that are running.");

/// Labels: `actor`, `task`.
pub const TASK_FAILURES: Metric = counter(
    "chainfire_task_failures_total",
    "Background tasks and threads that panicked or ended early.",
);

/// Label: `reason`. 0 or 1.
pub const UNTRUSTED: Metric = gauge(
    "chainfire_untrusted",
    Unit::Count,
    "Whether the node does not trust what it holds, by reason: 1 yes, 0 no. While one is 1 it \
     serves nothing and does not vote; it repairs itself from its peers where it can.",
);

/// 0 or 1.
pub const STATES_DIFFER: Metric = gauge(
    "chainfire_states_differ",
    Unit::Count,
    "Whether members' states differ and no majority holds one of them, as this node found as the \
     leader: 1 yes, 0 no.",
);

/// Log index.
pub const STATES_AGREED_INDEX: Metric = gauge(
    "chainfire_states_agreed_index",
    Unit::Count,
    "The last log entry after which every member that answered held the same state, as this node \
     found as the leader.",
);

/// Label: `outcome` (`healed`, `failed`).
pub const HEALS: Metric = counter(
    "chainfire_heals_total",
    "Repairs of a state that was not to be trusted, by how they ended.",
);

/// No label.
pub const BACKUP_LAST: Metric = gauge(
    "chainfire_backup_last_seconds",
    Unit::Seconds,
    "When the newest backup that this node took by itself was begun, in seconds since 1970; 0 = never.",
);

/// No label.
pub const BACKUP_INTERVAL: Metric = gauge(
    "chainfire_backup_interval_seconds",
    Unit::Seconds,
    "The time between two backups that this node takes by itself; 0 = it takes none.",
);

/// No label.
pub const BACKUP_FAILING: Metric = gauge(
    "chainfire_backup_failing",
    Unit::Count,
    "1 while the last scheduled backup has failed, or its directory or command cannot be used.",
);

/// No label.
pub const BACKUPS_FAILED: Metric =
    counter("chainfire_backups_failed_total", "Backups that this node could not take or hand on.");

/// No label.
pub const LOG_LINES_DROPPED: Metric = counter(
    "chainfire_log_lines_dropped_total",
    "Log lines that were dropped because standard error could not be written.",
);

/// All of them.
pub(super) const ALL: &[Metric] = &[
    BUILD_INFO,
    MAILBOX_DEPTH,
    ACTOR_RESTARTS,
    ACTOR_UP,
    TASKS_RUNNING,
    TASK_FAILURES,
    UNTRUSTED,
    STATES_DIFFER,
    STATES_AGREED_INDEX,
    HEALS,
    BACKUP_LAST,
    BACKUP_INTERVAL,
    BACKUP_FAILING,
    BACKUPS_FAILED,
    LOG_LINES_DROPPED,
];
