//! The parameters of openraft that differ from its defaults, and why.

use std::sync::Arc;

use openraft::{Config, SnapshotPolicy};

use super::error::ConsensusError;
use crate::config::RaftConfig;

/// How far a learner may lag when `add_learner` returns. A join waits for the learner itself.
const REPLICATION_LAG_MAX: u64 = u64::MAX;
/// The timeout of a whole snapshot transfer. Stalls are detected much sooner, chunk by chunk.
const SNAPSHOT_TRANSFER_MAX_MS: u64 = 3_600_000;

/// Returns openraft's configuration for a Chainfire node.
pub(super) fn openraft_config(
    raft: &RaftConfig,
    enable_elect: bool,
) -> Result<Arc<Config>, ConsensusError> {
    let config = Config {
        cluster_name: "chainfire".to_owned(),
        // openraft logs a heartbeat as failed if its response takes longer than this interval. We
        // trigger heartbeats more often (see `election::leading`).
        heartbeat_interval: raft.round_trip_max_ms,
        // openraft's election timer is only a fallback for ours, which adapts to the network (see
        // `election::failover`).
        election_timeout_min: raft.election_timeout_min_ms.max(raft.round_trip_max_ms * 3 / 2),
        election_timeout_max: raft.lease_ms(),
        install_snapshot_timeout: SNAPSHOT_TRANSFER_MAX_MS,
        max_payload_entries: raft.append_entries_max,
        max_append_entries: Some(raft.log_write_entries_max),
        api_batch_capacity: Some(raft.request_batch_max),
        replication_lag_threshold: REPLICATION_LAG_MAX,
        // We schedule snapshots and purging ourselves. openraft would snapshot a large state as
        // often as a small one, and would purge entries that the state has not flushed yet.
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX,
        quorum_loss_probe_interval: Some(raft.quorum_loss_probe_interval_ms),
        // A partitioned node must not depose a healthy leader when it returns.
        enable_pre_vote: Some(true),
        enable_elect,
        // A follower that lost entries responds with a conflict below the index that it had
        // acknowledged. The leader then searches again for the point where their logs match.
        // Without this setting it would repeat the same append indefinitely. Committed entries stay
        // committed.
        allow_log_reversion: Some(true),
        // This campaign at startup ignores `enable_elect`, so an untrusted node would run it too.
        enable_leader_restore: Some(false),
        ..Config::default()
    };
    let config = config.validate().map_err(|error| ConsensusError::Config(error.to_string()))?;
    Ok(Arc::new(config))
}
