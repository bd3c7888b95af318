//! The errors of starting a node. Each message is one line that says what to do.

use std::path::PathBuf;

use crate::actors::raft::ConsensusError;
use crate::advice::Advice;
use crate::auth::KeyFileError;
use crate::config::ConfigError;
use crate::net::ListenError;
use crate::net::tls::TlsFileError;
use crate::storage::StorageError;
use crate::types::{ClusterId, Distrust, NodeError, NodeId};

/// Why a node did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The configuration is invalid.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// A listener could not be bound.
    #[error(transparent)]
    Listen(#[from] ListenError),
    /// The audit log could not be opened.
    #[error(
        "cannot open the audit log {}: {source}; check the permissions and the free space of its \
         directory, or change audit.file in the configuration",
        file.display()
    )]
    Audit {
        /// The file.
        file: PathBuf,
        /// The underlying I/O error.
        source: std::io::Error,
    },
    /// The data directory cannot be used.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// The initial cluster does not list this node.
    #[error("the initial cluster does not list {name}; add it, or start with the right --name")]
    NotAnInitialMember {
        /// The node's name.
        name: String,
    },
    /// The data directory belongs to another node.
    #[error(
        "{path} belongs to node {found}, not {given}; if this machine is {found}, pass --name {found}; \
         otherwise pass another --data-dir, or restore again with --name {given}"
    )]
    OtherName {
        /// The directory.
        path: String,
        /// The node name stored in the directory.
        found: String,
        /// The configured node name.
        given: String,
    },
    /// The data directory was created from a snapshot or a copy and is not yet assigned to a
    /// member.
    #[error(
        "{path} contains data of cluster {cluster_id} but no member identity; add {}, or, to \
         replace that cluster, restore into an empty directory with --new-cluster",
        Advice::JoinFlag
    )]
    Detached {
        /// The directory.
        path: String,
        /// The cluster that its data came from.
        cluster_id: ClusterId,
    },
    /// The data directory is empty, and no cluster to join or bootstrap is specified.
    #[error(
        "{path} is empty and no cluster is specified; use --join MEMBER to join an existing \
         cluster, or --initial-cluster {name}=PEERADDR[,...] to bootstrap a new one (a node that \
         lost its data must join)"
    )]
    NothingToFound {
        /// The directory.
        path: String,
        /// The node's name.
        name: String,
    },
    /// The data directory belongs to another cluster.
    #[error(
        "{path} belongs to cluster {found}, but the initial cluster describes cluster {given}; \
         pass another --data-dir, or omit --initial-cluster to keep the existing cluster"
    )]
    OtherCluster {
        /// The directory.
        path: String,
        /// The cluster ID stored in the directory.
        found: ClusterId,
        /// The cluster ID derived from the initial cluster.
        given: ClusterId,
    },
    /// The node's first start was interrupted, and a different initial cluster is now configured.
    #[error(
        "{path} was initialized for another initial cluster and never started; start the node with \
         the --initial-cluster of its first start, or on a new data directory"
    )]
    OtherInitialMembers {
        /// The directory.
        path: String,
    },
    /// A key file cannot be used.
    #[error(transparent)]
    Key(#[from] KeyFileError),
    /// A certificate or its private key cannot be used.
    #[error(transparent)]
    Tls(#[from] TlsFileError),
    /// The data directory contains data, but the cluster key file is missing.
    #[error(
        "{} is missing, but {} contains data; pass its cluster's key file with --cluster-key, or \
         generate one with 'chainfire keygen' if the cluster never used authentication",
        key.display(), data_dir.display()
    )]
    NoClusterKey {
        /// The expected path of the cluster key file.
        key: PathBuf,
        /// The directory.
        data_dir: PathBuf,
    },
    /// Backups would be sealed with a key that the node is about to generate in its data directory.
    #[error(
        "the archive and sealed backups need a cluster key that outlasts {}; create one with \
         'chainfire keygen --out DIR', keep a copy off this machine, and start every member with \
         {}. Or enable them later, once you have copied the key that the cluster generates",
        data_dir.display(), Advice::BootstrapWithKey
    )]
    NoKeyForBackups {
        /// The directory.
        data_dir: PathBuf,
    },
    /// Backups are sealed with a key that is only in the data directory.
    #[error(
        "the archive and sealed backups cannot be opened if {} is lost, because their cluster key \
         is in it; copy that file to another place, and {}",
        data_dir.display(), Advice::NameKeyCopy
    )]
    NoKeyCopy {
        /// The directory.
        data_dir: PathBuf,
    },
    /// The settings ask for backups, but none would be taken.
    #[error("no backups are taken: {reason}")]
    BackupsNotTaken {
        /// What to correct.
        reason: &'static str,
    },
    /// The node would bootstrap an empty cluster, although it has taken backups before.
    #[error(
        "the data directory is empty, but this node has taken backups, such as {}; if another member \
         has the data, start that one and join it. Otherwise restore a backup, or move the backups \
         away to start an empty cluster",
        backup.display()
    )]
    EmptyBesideBackup {
        /// The one with the latest date.
        backup: PathBuf,
    },
    /// The node could not join the cluster.
    #[error(transparent)]
    Join(#[from] JoinError),
    /// The data directory is a copy, and the original node is running.
    #[error(
        "another process runs as node {node_id} at {addr}, so {path} or its data directory is a \
         copy; run only the one that ran last, and keep both until 'chainfire doctor' finds the \
         cluster healthy"
    )]
    OriginalRuns {
        /// The directory.
        path: String,
        /// The node.
        node_id: NodeId,
        /// The address of the original node.
        addr: String,
    },
    /// A member knows another data directory, or a later start of this one, under this node's ID.
    #[error("{0}")]
    NotRecognised(String),
    /// The cluster's only voter lost acknowledged log entries, and no other member has them.
    #[error(
        "the log of {path} lost acknowledged entries and no other member has them; see 'a cluster \
         that lost entries' in /usr/share/doc/chainfire/faults.md: restore a backup, or create a \
         new cluster from the remaining data"
    )]
    LostEntries {
        /// The directory.
        path: String,
    },
    /// Consensus did not start.
    #[error(transparent)]
    Consensus(#[from] ConsensusError),
    /// The node's data is untrusted and could not be repaired.
    #[error(transparent)]
    Heal(#[from] HealError),
    /// An actor did not start.
    #[error("an actor did not start: {0}")]
    Actor(String),
    /// The runtime did not start.
    #[error("the runtime did not start: {0}")]
    Runtime(std::io::Error),
}

impl StartError {
    /// Returns the process exit code: 2 for an invalid configuration, 13 for a removed member, 14
    /// for a copied or rolled-back data directory (as in
    /// [`ExitReason::code`](crate::actors::ExitReason::code)), 18 for untrusted data that was not
    /// repaired, and 1 otherwise.
    pub fn code(&self) -> u8 {
        match self {
            Self::Config(_)
            | Self::NotAnInitialMember { .. }
            | Self::NothingToFound { .. }
            | Self::NoKeyForBackups { .. }
            | Self::NoKeyCopy { .. }
            | Self::BackupsNotTaken { .. } => 2,
            Self::OriginalRuns { .. }
            | Self::NotRecognised(_)
            | Self::Storage(StorageError::OutdatedFile { .. }) => 14,
            Self::Consensus(ConsensusError::Removed) => 13,
            Self::Heal(_) => 18,
            _ => 1,
        }
    }
}

/// Why a node could not join a cluster.
#[derive(Debug, thiserror::Error)]
pub enum JoinError {
    /// The cluster rejected the join.
    #[error("the cluster refused the join: {0}")]
    Refused(NodeError),
    /// No member responded.
    #[error("cannot join the cluster: {0}; check that the members in {flag} are running", flag = Advice::ContactsFlag)]
    NoResponse(String),
    /// The address is not the client address of a member, or the cluster key does not match.
    #[error(
        "cannot join the cluster: {0}; check that {flag} lists {addresses} of members, and \
         that --cluster-key is their cluster's key file",
        flag = Advice::ContactsFlag,
        addresses = Advice::ContactAddresses
    )]
    NotThere(String),
    /// A member sent an unexpected response.
    #[error("unexpected response from {0}; check that {flag} lists members of the cluster", flag = Advice::ContactsFlag)]
    Nonsense(String),
    /// The record of the join could not be read or written.
    #[error(transparent)]
    Storage(#[from] StorageError),
}

/// Why a node did not repair itself.
#[derive(Debug, thiserror::Error)]
pub enum HealError {
    /// No other member is known from which to fetch a healthy copy of the data.
    #[error(
        "{} cannot be used: {reason}; no other member is known to repair it from: keep this directory \
         and restore a backup ('chainfire snapshot restore FILE --new-cluster --data-dir NEW'), or, \
         if a healthy majority has the data, move the directory aside and start the node with {}",
        path.display(),
        Advice::JoinFlag
    )]
    Alone {
        /// The data directory.
        path: PathBuf,
        /// Why its data is untrusted.
        reason: Distrust,
    },
    /// The directory or its log cannot be used either.
    #[error(transparent)]
    Storage(#[from] StorageError),
}
