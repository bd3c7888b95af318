//! The second stage: the data directory is locked, and its stores are open.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use super::prepared::Prepared;
use super::running::Running;
use crate::actors::raft::{self, Consensus, ConsensusParts, NodeDescription};
use crate::actors::{
    NodeSupervisor, RAFT, RateLimiter, Registration, RunningActors, SupervisorArgs, Trust,
};
use crate::node::error::StartError;
use crate::node::etcd_command;
use crate::node::faults::FaultSources;
use crate::node::membership::claims::{self, Claiming};
use crate::node::membership::{bootstrap, own_address, registry};
use crate::node::metrics::observer::Observer;
use crate::node::metrics::{counters, gauges};
use crate::node::storage::OpenStorage;
use crate::rpc::peer::{Incarnations, PeerConnections, PeerDialer};
use crate::rpc::transport;
use crate::service::AuditLog;
use crate::storage::{FatalSink, FatalWatch, StartedClaim, StorageError};
use crate::telemetry::SlowLog;
use crate::types::PeerAddress;

/// A node with an open data directory.
pub(super) struct Opened {
    prepared: Prepared,
    storage: OpenStorage,
    /// This start's claim to the node's identity.
    started: StartedClaim,
    audit: AuditLog,
    trust: Trust,
    fatal: FatalSink,
    failure: FatalWatch,
}

impl Prepared {
    /// Opens the data directory, and creates it if it is new.
    pub(super) async fn open(self) -> Result<Opened, StartError> {
        let (fatal, failure) = FatalSink::owned_by(self.lifetime.tasks.root());
        let trust = Trust::new();
        let observer = Observer { metrics: self.metrics.clone(), trust: trust.clone() };
        let origin = self.origin.clone();
        let storage =
            OpenStorage::open(&self.config, &self.initial_members, origin, observer, fatal.clone())
                .await?;
        let peer_addr = self.config.advertised_peer(self.addresses.peer);
        etcd_command::force_new_cluster(&self.config, &storage, peer_addr).await?;
        // A takeover has just asked the other members.
        #[cfg(feature = "etcd")]
        if !self.has_taken_over {
            let key = self.cluster_key.as_ref();
            let tls = self.certificates.to_peers.as_ref();
            Box::pin(crate::node::takeover::forks::check_awaited(&self.config, key, tls, &storage))
                .await?;
        }
        let started = claims::draw(&storage.directory, &storage.state).await?;
        let audit = self.start_audit(&storage)?;
        Ok(Opened { prepared: self, storage, started, audit, trust, fatal, failure })
    }

    /// Starts the audit log in the configured file, or in the data directory.
    fn start_audit(&self, storage: &OpenStorage) -> Result<AuditLog, StartError> {
        let config = &self.config.audit;
        let file = config.file.clone().unwrap_or_else(|| storage.directory.audit_path());
        let started = AuditLog::start(
            file.clone(),
            config,
            &storage.state.audit_share(),
            self.metrics.clone(),
            &self.lifetime.tasks.root(),
        );
        started.map_err(|source| StartError::Audit { file, source })
    }
}

impl Opened {
    /// Starts consensus, and the actors on top of it.
    ///
    /// Consensus first replays the log, which may be the first access to a damaged record. The error
    /// is then that damage, so that the caller repairs the state.
    pub(super) async fn run(self) -> Result<Running, StartError> {
        let trust = self.trust.clone();
        let failure = self.failure.clone();
        let path = self.storage.directory.path().to_owned();
        Box::pin(self.start()).await.map_err(|error| {
            let failed = failure.current().filter(|it| it.is_damaged_state(&path));
            let reason = trust.reasons().iter().find(|it| it.reseeds()).cloned();
            let distrusted = reason.map(|reason| StorageError::Distrusted { path, reason });
            failed.map(StorageError::Failed).or(distrusted).map_or(error, StartError::from)
        })
    }

    async fn start(self) -> Result<Running, StartError> {
        let incarnations = Incarnations::new();
        let not_recognised = watch::Sender::new(None);
        let connections = self.connect_peers(&incarnations, &not_recognised);
        let data_dir = self.storage.directory.path().to_owned();
        let tasks = self.prepared.lifetime.tasks.root();
        let claim = self.started.claim;
        let Prepared { config, certificates, .. } = &self.prepared;
        let tls = certificates.to_peers.clone().filter(|_| config.profile().publishes_urls);
        registry::follow(
            &tasks,
            &self.storage,
            claim,
            connections.clone(),
            incarnations.clone(),
            tls,
        )
        .await;
        if config.profile().keeps_member_directory {
            tasks.run_job("member-links", self.storage.end_rollback());
        }
        self.claim_identity(&connections).await?;
        let consensus = self.start_consensus(connections.clone()).await?;
        let OpenStorage { log, directory, .. } = &self.storage;
        let members = &consensus.members;
        claims::refuse_lost_entries(log, directory, members, self.bootstraps_alone()).await?;
        let actors = self.start_actors(consensus.clone()).await?;
        let identity = self.identity();
        let Self { prepared, storage, audit, trust, failure, .. } = self;
        let faults = FaultSources { storage: failure, trust, not_recognised, data_dir };
        faults.report_to(&prepared.lifetime.exit, &prepared.lifetime.tasks.root());
        counters::expect(&prepared.metrics, &actors.handles);
        let log = storage.log.clone();
        let state = storage.state.clone();
        gauges::register(&prepared.metrics, actors.handles.clone(), log, state);
        Ok(Running {
            prepared,
            storage,
            identity,
            audit,
            connections,
            incarnations,
            raft_peers: consensus.peers,
            actors,
        })
    }

    /// Returns whether this node was the only initial member of its cluster.
    fn bootstraps_alone(&self) -> bool {
        let Prepared { config, initial_members, .. } = &self.prepared;
        let identity = self.storage.directory.identity();
        let listed = config.initial_cluster.is_some();
        initial_members.members().len() == 1
            && bootstrap::may_bootstrap(identity, initial_members, listed)
    }

    /// Returns the identity that this node presents to others.
    fn identity(&self) -> transport::Identity {
        let held = self.storage.directory.identity();
        transport::Identity {
            cluster_id: held.cluster_id,
            node_id: held.node_id,
            incarnation: held.incarnation,
            claim: self.started.claim,
        }
    }

    fn connect_peers(
        &self,
        incarnations: &Incarnations,
        not_recognised: &watch::Sender<Option<String>>,
    ) -> PeerConnections {
        let Prepared { metrics, cluster_key, certificates, .. } = &self.prepared;
        let observer = Observer { metrics: metrics.clone(), trust: self.trust.clone() };
        PeerConnections::new(PeerDialer {
            incarnations: incarnations.clone(),
            checks_release: true,
            observer: Arc::new(observer),
            not_recognised: not_recognised.clone(),
            credentials: cluster_key.as_ref().map(|key| Arc::new(key.peer_signer())),
            tls: certificates.to_peers.clone(),
            tasks: self.prepared.lifetime.tasks.root(),
            round_trip_max: self.prepared.config.raft.round_trip_max(),
            ..PeerDialer::new(self.identity())
        })
    }

    /// Claims the identity for this start, so that the cluster rejects copies of the directory.
    async fn claim_identity(&self, peers: &PeerConnections) -> Result<(), StartError> {
        let Prepared { config, addresses, lifetime, .. } = &self.prepared;
        let node_id = self.storage.directory.identity().node_id;
        let tasks = lifetime.tasks.root();
        let is_at_known_address =
            own_address::is_at_known_address(config, addresses.peer, node_id, peers).await?;
        let claiming = Claiming {
            directory: self.storage.directory.clone(),
            started: self.started,
            log: self.storage.log.clone(),
            trust: self.trust.clone(),
            fatal: self.fatal.clone(),
        };
        claiming.begin(&self.storage.state, is_at_known_address, &tasks);
        if !is_at_known_address {
            tasks.run_job(
                "home",
                own_address::probe_known_addresses(node_id, peers.clone(), self.trust.clone()),
            );
        }
        Ok(())
    }

    /// Rejects data that a newer release wrote after its upgrade was finished.
    fn check_release(&self) -> Result<(), StartError> {
        let newest = self.prepared.config.command_format;
        let written = self.storage.state.node_registry().borrow().written_format();
        if written <= newest {
            return Ok(());
        }
        let path = self.prepared.config.data_dir.clone();
        let found = written.into();
        let newest = newest.into();
        Err(StorageError::NewerFormat { what: "the cluster's log", path, found, newest }.into())
    }

    async fn start_consensus(&self, peers: PeerConnections) -> Result<Consensus, StartError> {
        self.check_release()?;
        let config = &self.prepared.config;
        let held = self.storage.directory.identity();
        let parts = ConsensusParts {
            node: NodeDescription {
                node_id: held.node_id,
                name: held.name.clone(),
                cluster_id: held.cluster_id,
            },
            command_format: config.command_format,
            leader_wait_max: config.leader_wait_max(),
            etcd_election_timeout: config.etcd_flags().campaign_timeout,
            slow: Arc::new(
                SlowLog::new(Duration::from_millis(config.limits.slow_request_ms)).with_collector(
                    config.otlp_endpoint.as_deref(),
                    &held.name,
                    &self.prepared.lifetime.tasks.root(),
                ),
            ),
            config: config.raft.clone(),
            log: self.storage.log.clone(),
            state: self.storage.state.clone(),
            peers,
            rate_limiter: RateLimiter::new(config.snapshot.transfer_bytes_per_second),
            trust: self.trust.clone(),
            tasks: self.prepared.lifetime.tasks.of(RAFT),
        };
        Ok(raft::start(parts).await?)
    }

    async fn start_actors(&self, consensus: Consensus) -> Result<RunningActors, StartError> {
        let Prepared { config, addresses, cluster_key, metrics, certificates, lifetime, .. } =
            &self.prepared;
        let held = self.storage.directory.identity();
        let args = SupervisorArgs {
            consensus,
            raft_config: config.raft.clone(),
            history_config: config.history.clone(),
            compaction_interval: config.etcd_flags().compaction_interval,
            snapshot_config: config.snapshot.clone(),
            incoming: self.storage.directory.incoming_path(),
            data_dir: self.storage.directory.path().to_owned(),
            backup_config: config.backup.clone(),
            archive_config: config.backup.clone(),
            certificates: certificates.listeners(),
            registration: Registration {
                address: PeerAddress {
                    name: config.name.clone(),
                    peer_addr: config.advertised_peer(addresses.peer),
                },
                is_initial_address: config.profile().peer_address_is_initial,
                client_addr: config.advertised_client(addresses.client),
                etcd_url: addresses.etcd.map_or_default(|etcd| config.etcd_url(etcd)),
                incarnation: held.incarnation,
                claim: self.started.claim,
            },
            access: self.storage.state.access(),
            on_expiry: self.audit.expiry_observer(),
            announced_joins_only: config.auth.announced_joins_only,
            profile: config.profile(),
            cluster_key: cluster_key.clone(),
            listeners: vec![addresses.client, addresses.peer],
            metrics: metrics.clone(),
            storage: self.failure.clone(),
            tasks: lifetime.tasks.clone(),
            exit: lifetime.exit.clone(),
        };
        let started = NodeSupervisor::start(args).await;
        started.map_err(|error| StartError::Actor(error.to_string()))
    }
}
