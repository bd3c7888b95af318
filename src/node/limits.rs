//! Converts the configured limits into those of each component of the node.

use std::fs;
use std::path::Path;
use std::time::Duration;

use crate::config::{LimitsConfig, NodeConfig};
#[cfg(feature = "etcd")]
use crate::net::listener::{Capacity, ConnectionLimits, Slots, UNKNOWN_MAX};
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

/// The most unauthenticated connections on etcd's port. It bounds the memory that strangers can take.
#[cfg(feature = "etcd")]
const ETCD_UNKNOWN_MAX: u64 = 32_768;

/// The file descriptors that etcd's clients leave to the node, however low the limit is. etcd keeps
/// as many.
#[cfg(feature = "etcd")]
const RESERVED_DESCRIPTORS_MIN: u64 = 150;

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

/// Returns the limits that the etcd listeners share.
#[cfg(feature = "etcd")]
pub(super) fn etcd_limits(config: &NodeConfig) -> ConnectionLimits {
    let profile = config.profile();
    let capacity =
        etcd_capacity(config.etcd_connections_setting(), super::process::open_files_max());
    let setup_timeout = if profile.times_out_handshakes {
        Duration::from_millis(config.http.request_timeout_ms)
    } else {
        crate::runtime::FOREVER
    };
    ConnectionLimits {
        slots: Slots::for_etcd(capacity),
        setup_timeout,
        unacknowledged_max: None,
        unreachable_max: profile.unreachable_max,
        expects_bursts: true,
    }
}

/// Returns the limits that the etcd listeners share while they forward their clients.
#[cfg(feature = "etcd")]
pub(super) fn forwarding_limits(config: &NodeConfig) -> ConnectionLimits {
    // A forwarded connection takes two descriptors.
    let pairs_max = super::process::open_files_max() / 2;
    let capacity = etcd_capacity(config.etcd_connections_setting(), pairs_max);
    ConnectionLimits { slots: Slots::for_etcd(capacity), ..etcd_limits(config) }
}

/// Returns the limits of a listener that serves only reports or probes during a takeover. Its
/// connections are short, and must leave the descriptors to the forwarded clients.
#[cfg(feature = "etcd")]
pub(super) fn takeover_limits(config: &NodeConfig) -> ConnectionLimits {
    let setup_timeout = Duration::from_millis(config.http.request_timeout_ms);
    ConnectionLimits { slots: Slots::new(0), setup_timeout, ..etcd_limits(config) }
}

/// Returns how many connections etcd's clients may have in a process that may open `files_max` files.
/// `setting` is the configured limit on authenticated connections, if there is one.
#[cfg(feature = "etcd")]
fn etcd_capacity(setting: Option<u64>, files_max: u64) -> Capacity {
    let reserved =
        (files_max / 8).clamp(RESERVED_DESCRIPTORS_MIN, super::process::RESERVED_DESCRIPTORS);
    let available = files_max - reserved.min(files_max / 2);
    // These slots stay free of known connections, so that a new client can always authenticate.
    let for_newcomers = (available / 16).clamp(1, UNKNOWN_MAX as u64);
    let known_max = available.saturating_sub(for_newcomers).min(setting.unwrap_or(u64::MAX));
    Capacity {
        total_max: to_usize(available.min(known_max + UNKNOWN_MAX as u64)),
        known_max: to_usize(known_max),
        // Strangers must leave descriptors for the other listeners.
        unknown_max: to_usize(ETCD_UNKNOWN_MAX.min(files_max / 4 * 3)),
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
        log_bytes_max: log_bytes_max(config),
        quota_bytes: config.storage.quota_bytes,
        unflushed_bytes_max: to_usize(config.storage.memory_table_bytes_max),
        scrub_bytes_per_second: config.storage.scrub_bytes_per_second,
        scrub_pause: Duration::from_secs(config.storage.scrub_rest_s),
        ..StateOptions::default()
    }
}

/// Returns the limit of the log. The log must hold what is written while a snapshot is transferred,
/// and that time grows with the state.
fn log_bytes_max(config: &NodeConfig) -> u64 {
    let by_quota = (config.storage.quota_bytes / 4).max(StateOptions::default().log_bytes_max);
    config.raft.log_bytes_max.unwrap_or(by_quota)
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

#[cfg(all(test, feature = "etcd"))]
mod tests {
    use super::*;

    #[test]
    fn the_log_grows_with_the_quota_unless_it_is_limited() {
        for (quota_gib, setting, expected) in
            [(1, None, 2 << 30), (8, None, 2 << 30), (64, None, 16 << 30), (64, Some(9), 9)]
        {
            let mut config = NodeConfig::default();
            config.storage.quota_bytes = quota_gib << 30;
            config.raft.log_bytes_max = setting;
            assert_eq!(state_options(&config).log_bytes_max, expected, "{quota_gib} GiB");
        }
    }

    #[test]
    fn etcds_clients_may_use_the_open_files_that_the_node_does_not_need() {
        for (setting, files_max, total_max, known_max, unknown_max) in [
            (None, 1_024, 874, 820, 768),
            (None, 16_384, 15_360, 15_104, 12_288),
            (None, 1 << 20, 1_047_552, 1_047_296, 32_768),
            (Some(100), 1 << 20, 356, 100, 32_768),
            (Some(u64::MAX), 1_024, 874, 820, 768),
            (None, 64, 32, 30, 48),
        ] {
            let expected = Capacity { total_max, known_max, unknown_max };
            assert_eq!(etcd_capacity(setting, files_max), expected, "{setting:?} {files_max}");
        }
    }
}
