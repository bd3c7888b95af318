//! What a node's actors are made of, and what the rest of the node sees of them.

use std::net::SocketAddr;
use std::path::PathBuf;

use tokio::time::Instant;

use super::auth::{AccessWatch, AuthHandle};
use super::certificates::{CertificatesHandle, TlsListener};
use super::exit::Exit;
use super::health::Health;
use super::lease::LeaseHandle;
use super::membership::{MEMBERSHIP, MembershipHandle, Registration};
use super::raft::{Consensus, RaftHandle, RaftMembers};
use super::snapshot::SnapshotHandle;
use super::watch::WatchHub;
use crate::auth::ClusterKey;
use crate::config::{BackupConfig, HistoryConfig, RaftConfig, SnapshotConfig};
use crate::runtime::TaskTree;
use crate::storage::FatalWatch;
use crate::telemetry::NodeMetrics;
use crate::types::RequestError;

/// What the actors of a node are made of.
#[derive(Clone)]
pub struct SupervisorArgs {
    /// Consensus, running.
    pub consensus: Consensus,
    /// How much log to keep.
    pub raft_config: RaftConfig,
    /// How much history to keep.
    pub history_config: HistoryConfig,
    /// How snapshots are given to others.
    pub snapshot_config: SnapshotConfig,
    /// The directory in which received snapshots are collected.
    pub incoming: PathBuf,
    /// The data directory.
    pub data_dir: PathBuf,
    /// When and where backups are taken.
    pub backup_config: BackupConfig,
    /// Continuous backup.
    pub archive_config: crate::config::ArchiveConfig,
    /// The listeners that speak TLS.
    pub certificates: Vec<TlsListener>,
    /// What this node publishes of itself.
    pub registration: Registration,
    /// Users, roles and keys as the state publishes them.
    pub access: AccessWatch,
    /// The cluster's keys; none = requests are not authenticated.
    pub cluster_key: Option<ClusterKey>,
    /// Whether nodes join only when they were announced.
    pub announced_joins_only: bool,
    /// The addresses on which requests can arrive.
    pub listeners: Vec<SocketAddr>,
    /// Where restarts are counted.
    pub metrics: NodeMetrics,
    /// Whether the storage has failed.
    pub storage: FatalWatch,
    /// The tasks of every actor.
    pub tasks: TaskTree,
    /// Where the reason for the node's end is reported.
    pub exit: Exit,
}

/// What the rest of the node sees of its actors. The handles outlive the actors' restarts.
#[derive(Clone)]
pub struct NodeHandles {
    /// Proposals and reads.
    pub raft: RaftHandle,
    /// Who is a member, and how the members are.
    pub members: RaftMembers,
    /// Snapshots between nodes.
    pub snapshot: SnapshotHandle,
    /// Who may do what.
    pub auth: AuthHandle,
    /// Joins, and changes of the membership.
    pub membership: MembershipHandle,
    /// Leases are kept alive here.
    pub leases: LeaseHandle,
    /// Changes are heard of here.
    pub watches: WatchHub,
    /// Certificates are read again.
    pub certificates: CertificatesHandle,
    /// How the actors are.
    pub health: Health,
    /// Their tasks.
    pub tasks: TaskTree,
}

impl NodeHandles {
    /// Handles to actors that do not run yet.
    pub(super) fn new(args: &SupervisorArgs) -> Self {
        let Consensus { raft, members, snapshots, .. } = args.consensus.clone();
        if args.archive_config.archive.is_some() {
            // Until the archive has been listed.
            snapshots.hold_log_after(0);
        }
        let snapshot = SnapshotHandle::new(snapshots, args.incoming.clone());
        let keys = args.cluster_key.as_ref().map(ClusterKey::ids);
        let health = Health::new(args.tasks.clone(), &args.certificates, keys);
        Self {
            auth: AuthHandle::new(args.cluster_key.clone()),
            membership: MembershipHandle::new(
                raft.clone(),
                members.clone(),
                snapshot.clone(),
                args.tasks.of(MEMBERSHIP),
                args.announced_joins_only,
                health.clone(),
            ),
            leases: LeaseHandle::new(),
            watches: WatchHub::default(),
            certificates: CertificatesHandle::new(),
            health,
            tasks: args.tasks.clone(),
            snapshot,
            raft,
            members,
        }
    }

    /// Checks that a linearizable read succeeds by `deadline`, that the node is a member, and that the
    /// cluster has a user. Then the node serves signed requests.
    pub async fn check_ready(&self, deadline: Instant) -> Result<(), RequestError> {
        self.raft.read_barrier(deadline).await?;
        let not_yet = |reason: &str| Err(RequestError::Unavailable { reason: reason.to_owned() });
        if !self.raft.has_joined() {
            return not_yet("the node has not joined yet");
        }
        if !self.auth.is_founded() {
            return not_yet("the cluster has no user yet");
        }
        // `upgrade finish` may follow as soon as the last restarted node is ready.
        let members = &self.members;
        if members.node_registry().format_of(members.node().node_id) != members.reads_format() {
            return not_yet("the node has not registered its release yet");
        }
        if !self.raft.is_published() {
            return not_yet("the node has not registered its addresses yet");
        }
        Ok(())
    }
}
