//! The sections of the configuration, with their defaults.
//!
//! A name ends with its unit. Every queue, size and timeout that an operator may want to change is
//! here. Limits that must be the same on every member are in
//! [`types::limits`](crate::types::limits) instead.

use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::ArchiveUrl;

const KIB: u64 = 1024;
const MIB: u64 = 1024 * KIB;
const GIB: u64 = 1024 * MIB;

/// Authentication settings.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct AuthConfig {
    /// The cluster key file from `chainfire keygen`, the same on every node. Defaults to the file
    /// in the data directory, which a single node generates.
    pub cluster_key: Option<PathBuf>,
    /// Disables authentication. Allowed only on loopback addresses.
    pub insecure_no_auth: bool,
    /// While this node is the leader, only nodes announced with `chainfire member expect` may join.
    /// Otherwise the cluster key is sufficient.
    pub announced_joins_only: bool,
}

/// Audit log settings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct AuditConfig {
    /// The file to which records of changes are appended. Defaults to `audit.log` in the data
    /// directory. `audit-admin.log` and `audit-refused.log` are in the same directory.
    pub file: Option<PathBuf>,
    /// The size above which the file is rotated to `FILE.1`, which replaces the previous one. 0
    /// disables rotation, for a file that another program rotates.
    pub file_bytes_max: u64,
    /// Refuses changes to users, roles, keys and members while the audit log cannot be written.
    pub required: bool,
    /// A Unix socket of a collector that also receives every record.
    pub socket: Option<PathBuf>,
}

impl Default for AuditConfig {
    fn default() -> Self {
        Self { file: None, file_bytes_max: 64 * MIB, required: false, socket: None }
    }
}

/// Scheduled backup settings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "BackupSection")]
pub struct BackupConfig {
    /// The interval between backups; 0 disables them. One hour if a file sets `directory` and omits
    /// this.
    pub every_seconds: u64,
    /// The directory for backups. Use a different disk than for the data.
    pub directory: Option<PathBuf>,
    /// The number of this node's backups to keep; older ones are deleted.
    pub keep: u64,
    /// A program that is run with the path of each new backup, for example to upload it.
    pub command: Option<PathBuf>,
    /// Encrypts and authenticates backups with the cluster key.
    pub seal: bool,
    /// Archives the log and snapshots at `s3://BUCKET/PREFIX` or `file:///DIRECTORY`. Set the same
    /// URL on every member.
    pub archive: Option<ArchiveUrl>,
    /// The minimum time between two uploads of new writes. A longer one costs fewer requests, and
    /// loses more writes with the cluster.
    pub archive_interval_ms: u64,
    /// How far back the archive stays restorable; 0 deletes nothing.
    pub archive_keep_s: u64,
    /// Encrypts and authenticates the archive with the cluster key.
    pub archive_seal: bool,
}

impl Default for BackupConfig {
    fn default() -> Self {
        Self {
            every_seconds: 0,
            directory: None,
            keep: 24,
            command: None,
            seal: false,
            archive: None,
            archive_interval_ms: 2_000,
            archive_keep_s: 7 * 86_400,
            archive_seal: true,
        }
    }
}

/// The section `[backup]` as it appears in a file.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct BackupSection {
    every_seconds: Option<u64>,
    directory: Option<PathBuf>,
    keep: Option<u64>,
    command: Option<PathBuf>,
    seal: bool,
    archive: Option<ArchiveUrl>,
    archive_interval_ms: Option<u64>,
    archive_keep_s: Option<u64>,
    archive_seal: Option<bool>,
}

impl From<BackupSection> for BackupConfig {
    fn from(section: BackupSection) -> Self {
        let default = Self::default();
        let keep = section.keep.unwrap_or(default.keep);
        let is_wanted = section.directory.is_some() && keep > 0;
        Self {
            every_seconds: section.every_seconds.unwrap_or(if is_wanted { 3_600 } else { 0 }),
            directory: section.directory,
            keep,
            command: section.command,
            seal: section.seal,
            archive: section.archive,
            archive_interval_ms: section.archive_interval_ms.unwrap_or(default.archive_interval_ms),
            archive_keep_s: section.archive_keep_s.unwrap_or(default.archive_keep_s),
            archive_seal: section.archive_seal.unwrap_or(default.archive_seal),
        }
    }
}

/// Raft timeouts and batch sizes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct RaftConfig {
    /// The leader's heartbeat interval. On a link with a longer round trip, one heartbeat is sent
    /// per round trip.
    pub heartbeat_ms: u64,
    /// The minimum time without a heartbeat before a follower starts an election. It is extended on
    /// links with a long round trip.
    pub election_timeout_min_ms: u64,
    /// The maximum of that time. Each follower picks a random value in between.
    pub election_timeout_max_ms: u64,
    /// The longest supported round trip between two members, and the timeout of a heartbeat.
    pub round_trip_max_ms: u64,
    /// How often a leader that has lost its quorum probes for it.
    pub quorum_loss_probe_interval_ms: u64,
    /// The older half of the log is purged when it has this many entries and is as large as the state,
    /// or at 64 MiB. Entries that a member still needs are kept.
    pub snapshot_every_entries: u64,
    /// The number of additional entries kept when the log is purged, so that a follower catches up
    /// from the log after a short outage. An entry above 8 KiB counts as several.
    pub log_kept_entries: u64,
    /// The log size above which entries are purged although a follower needs them; it then receives
    /// a snapshot. Defaults to a quarter of `storage.quota_bytes`, and at least 2 GiB. On a small
    /// disk the limit is lower.
    pub log_bytes_max: Option<u64>,
    /// The maximum number of entries in one append to a follower.
    pub append_entries_max: u64,
    /// The maximum size of one append to a follower. It always holds at least one entry.
    pub append_bytes_max: u64,
    /// The maximum number of entries in one write to the local log.
    pub log_write_entries_max: u64,
    /// The maximum number of requests taken from the queue at once.
    pub request_batch_max: u64,
}

impl Default for RaftConfig {
    fn default() -> Self {
        Self {
            heartbeat_ms: 100,
            election_timeout_min_ms: 600,
            election_timeout_max_ms: 1_000,
            round_trip_max_ms: 600,
            quorum_loss_probe_interval_ms: 2_400,
            snapshot_every_entries: 20_000,
            log_kept_entries: 2_000,
            log_bytes_max: None,
            append_entries_max: 512,
            append_bytes_max: 4 * MIB,
            log_write_entries_max: 1_024,
            request_batch_max: 1_024,
        }
    }
}

impl RaftConfig {
    /// [`heartbeat_ms`](Self::heartbeat_ms) as a duration.
    pub fn heartbeat(&self) -> Duration {
        Duration::from_millis(self.heartbeat_ms)
    }

    /// [`election_timeout_min_ms`](Self::election_timeout_min_ms) as a duration.
    pub fn election_timeout_min(&self) -> Duration {
        Duration::from_millis(self.election_timeout_min_ms)
    }

    /// [`election_timeout_max_ms`](Self::election_timeout_max_ms) as a duration.
    pub fn election_timeout_max(&self) -> Duration {
        Duration::from_millis(self.election_timeout_max_ms)
    }

    /// [`round_trip_max_ms`](Self::round_trip_max_ms) as a duration.
    pub fn round_trip_max(&self) -> Duration {
        Duration::from_millis(self.round_trip_max_ms)
    }

    /// Returns the maximum leader lease in milliseconds: how long a member recognises a silent
    /// leader.
    pub fn lease_ms(&self) -> u64 {
        self.election_timeout_max_ms.max(self.round_trip_max_ms.saturating_mul(2))
    }
}

/// Size limits for data on disk and data waiting to be written.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct StorageConfig {
    /// The maximum size of the state's memory map.
    pub state_map_bytes: u64,
    /// The size of the state at which writes are refused (`NoSpace`). The lowest value among the
    /// voters applies. It is also limited by a third of the map, and by the state's share of the
    /// disk.
    pub quota_bytes: u64,
    /// The size of the cache of recent log entries.
    pub log_tail_bytes_max: u64,
    /// The size of applied changes held in memory before applying waits for the disk. An exact
    /// import from etcd may hold four times as much.
    pub memory_table_bytes_max: u64,
    /// The read rate of the scrub, which verifies the state and the log; 0 disables it.
    pub scrub_bytes_per_second: u64,
    /// The pause between passes of the scrub.
    pub scrub_rest_s: u64,
}

impl Default for StorageConfig {
    fn default() -> Self {
        Self {
            state_map_bytes: 256 * GIB,
            quota_bytes: 8 * GIB,
            log_tail_bytes_max: 16 * MIB,
            memory_table_bytes_max: 32 * MIB,
            scrub_bytes_per_second: 8 * MIB,
            scrub_rest_s: 3_600,
        }
    }
}

/// History retention for automatic compaction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct HistoryConfig {
    /// Enables automatic compaction.
    pub compact: bool,
    /// How long a revision stays readable, as long as there is space.
    pub keep_s: u64,
    /// The number of revisions that stay readable regardless of age, unless writes would be refused
    /// for lack of space.
    pub keep_revisions: u64,
}

impl Default for HistoryConfig {
    fn default() -> Self {
        Self { compact: true, keep_s: 3_600, keep_revisions: 10_000 }
    }
}

/// Settings for snapshot transfers between nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct SnapshotConfig {
    /// The total rate at which this node sends snapshots; 0 means unlimited.
    pub transfer_bytes_per_second: u64,
    /// A transfer without progress for this long is aborted, and its snapshot discarded.
    pub transfer_stall_ms: u64,
}

impl Default for SnapshotConfig {
    fn default() -> Self {
        Self { transfer_bytes_per_second: 0, transfer_stall_ms: 60_000 }
    }
}

/// Admission limits. A native or HTTP request over a limit is rejected immediately, and its client
/// retries. Requests from etcd clients wait instead.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct LimitsConfig {
    /// The maximum number of native client connections. If changed, also the default of
    /// `etcd_api.connections_max`.
    pub client_connections_max: u64,
    /// The maximum number of peer connections.
    pub peer_connections_max: u64,
    /// The maximum number of concurrent requests on one connection.
    pub connection_requests_max: u64,
    /// The maximum number of concurrent requests on the node.
    pub node_requests_max: u64,
    /// The maximum total size of concurrent requests on one connection.
    pub connection_bytes_max: u64,
    /// The maximum total size of concurrent requests on the node.
    pub node_bytes_max: u64,
    /// The request rate of one user, over all connections; 0 means unlimited.
    pub user_requests_per_second: u64,
    /// The bytes per second of one user's calls whose request or response exceeds 64 KiB; 0 means unlimited.
    pub user_bytes_per_second: u64,
    /// Requests that take longer are logged; 0 disables this.
    pub slow_request_ms: u64,
    /// The time that a new connection has to authenticate.
    pub handshake_timeout_ms: u64,
    /// An idle connection is closed after this time.
    pub idle_timeout_ms: u64,
    /// The maximum deadline of a request; a longer one is shortened.
    pub deadline_max_ms: u64,
    /// How long a node without a leader serves serializable reads, except to etcd clients; 0 means
    /// indefinitely. Its users and roles are as stale as its data.
    pub stale_reads_max_ms: u64,
    /// How long a stopping node waits for requests in progress.
    pub shutdown_timeout_ms: u64,
}

impl Default for LimitsConfig {
    fn default() -> Self {
        Self {
            client_connections_max: 4_096,
            peer_connections_max: 256,
            connection_requests_max: 1_024,
            node_requests_max: 16_384,
            connection_bytes_max: 32 * MIB,
            node_bytes_max: 256 * MIB,
            user_requests_per_second: 0,
            user_bytes_per_second: 0,
            slow_request_ms: 1_000,
            handshake_timeout_ms: 5_000,
            idle_timeout_ms: 300_000,
            deadline_max_ms: 600_000,
            stale_reads_max_ms: 60_000,
            shutdown_timeout_ms: 10_000,
        }
    }
}

/// TLS settings, per listener.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct TlsConfig {
    /// TLS for native clients. Their protocol is encrypted without it too.
    pub client: Option<TlsSection>,
    /// Mutual TLS between members; requires `ca`.
    pub peer: Option<TlsSection>,
    /// Requires each member's certificate to name its registered host, so that one node's
    /// certificate cannot impersonate another.
    pub bind_peers: bool,
    /// TLS for HTTP and etcd clients; plain text if absent.
    pub http: Option<TlsSection>,
}

/// The PEM files of one TLS listener. They are reloaded when they change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TlsSection {
    /// The certificate in PEM format, followed by any intermediate certificates.
    pub certificate: PathBuf,
    /// The private key. Only its owner may be able to read the file.
    pub key: PathBuf,
    /// If set, clients need a certificate signed by this CA.
    pub ca: Option<PathBuf>,
}

/// Settings of the etcd API listener. Connection limits and timeouts come from [`HttpConfig`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct EtcdConfig {
    /// The maximum size of the response to a range. An eighth of it, and at least 32 MiB, limits a
    /// sorted range, a transaction, and one revision of a watch.
    pub range_bytes_max: u64,
}

impl Default for EtcdConfig {
    fn default() -> Self {
        Self { range_bytes_max: 2 * GIB - MIB }
    }
}

/// The HTTP listener: gateway, metrics and probes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct HttpConfig {
    /// The maximum number of connections.
    pub connections_max: u64,
    /// The timeout for each of: receiving a request's body, executing it, and sending the response.
    pub request_timeout_ms: u64,
    /// The timeout for a request's headers, and for an idle connection.
    pub idle_timeout_ms: u64,
    /// The maximum total size of requests and responses in memory. Further requests are refused.
    pub bytes_max: u64,
    /// The timeout of the linearizable read behind `/readyz`.
    pub ready_timeout_ms: u64,
    /// How long the result of that read is reused.
    pub ready_cache_ms: u64,
    /// Whether the console is served at `/ui`.
    pub console: bool,
}

impl Default for HttpConfig {
    fn default() -> Self {
        Self {
            connections_max: 256,
            request_timeout_ms: 10_000,
            idle_timeout_ms: 30_000,
            bytes_max: 64 * MIB,
            ready_timeout_ms: 2_000,
            ready_cache_ms: 500,
            console: true,
        }
    }
}
