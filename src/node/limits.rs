//! Converts the configured limits into those of each component of the node.

use std::fs;
use std::path::Path;
use std::time::Duration;

use crate::config::{LimitsConfig, NodeConfig};
#[cfg(feature = "etcd")]
use crate::net::listener::ConnectionLimits;
use crate::rpc::server::ListenerLimits;
use crate::rpc::server::limits::{PEER_BYTES_MAX, PEER_REQUESTS_MAX};
use crate::service::Admission;
use crate::storage::log::LogOptions;
use crate::storage::names::STATE;
use crate::storage::state::StateOptions;

/// The minimum amount of data that a memory map is sized for, because a limit may be exceeded while
/// a disk lags.
const MAPPED_DATA_BYTES_MIN: u64 = 2 << 30;

/// The HTTP gateway may have as many bytes in flight as this number of client connections.
const GATEWAY_CONNECTIONS: u64 = 4;

/// etcd sends its first keepalive probe after 30 seconds, and gives up after nine such intervals.
#[cfg(feature = "etcd")]
const ETCD_UNREACHABLE_MAX: Duration = Duration::from_mins(5);

/// Returns the limits of the client listener.
pub(super) fn client_limits(limits: &LimitsConfig) -> ListenerLimits {
    ListenerLimits {
        connections_max: to_usize(limits.client_connections_max),
        connection_requests_max: to_usize(limits.connection_requests_max),
        connection_bytes_max: to_usize(limits.connection_bytes_max),
        handshake_timeout: Duration::from_millis(limits.handshake_timeout_ms),
        idle_timeout: Duration::from_millis(limits.idle_timeout_ms),
        deadline_max: Duration::from_millis(limits.deadline_max_ms),
        ..ListenerLimits::clients()
    }
}

/// Returns the limits of the peer listener.
pub(super) fn peer_limits(limits: &LimitsConfig) -> ListenerLimits {
    ListenerLimits {
        connections_max: to_usize(limits.peer_connections_max),
        handshake_timeout: Duration::from_millis(limits.handshake_timeout_ms),
        ..ListenerLimits::peers()
    }
}

/// Returns the budget that all clients share, over RPC and over HTTP.
pub(super) fn client_budget(limits: &LimitsConfig) -> Admission {
    Admission::new(to_usize(limits.node_requests_max), to_usize(limits.node_bytes_max))
}

/// Returns the budget that all peers share.
pub(super) fn peer_budget() -> Admission {
    Admission::new(PEER_REQUESTS_MAX, PEER_BYTES_MAX)
}

/// Returns the part of the clients' budget that the HTTP gateway may use: all requests, and the
/// bytes of [`GATEWAY_CONNECTIONS`].
pub(super) fn gateway_budget(limits: &LimitsConfig) -> Admission {
    let bytes = limits.connection_bytes_max.saturating_mul(GATEWAY_CONNECTIONS);
    let bytes = bytes.min(limits.node_bytes_max);
    Admission::new(to_usize(limits.node_requests_max), to_usize(bytes))
}

/// Returns the limits of the etcd listener.
#[cfg(feature = "etcd")]
pub(super) fn etcd_limits(config: &NodeConfig) -> ConnectionLimits {
    ConnectionLimits {
        connections_max: to_usize(config.etcd_connections_max()),
        setup_timeout: Duration::from_millis(config.http.request_timeout_ms),
        unacknowledged_max: None,
        unreachable_max: config.etcd_mode.as_ref().map(|_| ETCD_UNREACHABLE_MAX),
        expects_bursts: true,
    }
}

/// Returns the options of the log.
pub(super) fn log_options(config: &NodeConfig) -> LogOptions {
    LogOptions {
        tail_bytes_max: to_usize(config.storage.log_tail_bytes_max),
        read_bytes_max: to_usize(config.raft.append_bytes_max),
        ..LogOptions::default()
    }
}

/// Returns the options of the state.
pub(super) fn state_options(config: &NodeConfig) -> StateOptions {
    StateOptions {
        map_bytes: map_bytes(
            config.storage.state_map_bytes,
            config.storage.quota_bytes,
            &config.data_dir.join(STATE),
        ),
        log_bytes_max: config.raft.log_bytes_max,
        quota_bytes: config.storage.quota_bytes,
        unflushed_bytes_max: to_usize(config.storage.memory_table_bytes_max),
        scrub_bytes_per_second: config.storage.scrub_bytes_per_second,
        scrub_pause: Duration::from_secs(config.storage.scrub_rest_s),
        ..StateOptions::default()
    }
}

/// Returns how much address space a database gets. It is a multiple of the database's limit or of
/// its current size in `directory`, capped at the configured size.
fn map_bytes(configured: u64, limit_bytes: u64, directory: &Path) -> u64 {
    let held_bytes = limit_bytes.max(length_of(directory)).max(MAPPED_DATA_BYTES_MIN);
    configured.min(held_bytes.saturating_mul(4))
}

/// Returns the length of a file, or that of the longest file under a directory.
fn length_of(path: &Path) -> u64 {
    match fs::read_dir(path) {
        Ok(entries) => entries.flatten().map(|entry| length_of(&entry.path())).max().unwrap_or(0),
        Err(_) => fs::metadata(path).map_or(0, |file| file.len()),
    }
}

/// Converts a configured limit. A value beyond the address space means no limit.
fn to_usize(limit: u64) -> usize {
    usize::try_from(limit).unwrap_or(usize::MAX)
}
