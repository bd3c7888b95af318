//! Repairs a node with a corrupt state from its peers, without an operator.
//!
//! The process keeps running, but consensus, actors and listeners do not. The data directory stays
//! locked. A healthy peer's snapshot becomes the next epoch of the state, the log is kept, and the
//! node restarts with both ([ADR 0012](../../../docs/adr/0012-reseeding.md)).
//!
//! # Invariants
//! - During the repair the node serves no data, does not vote and exports nothing. Metrics and probes
//!   report the reason, and native clients are refused with it.
//! - The snapshot comes from a trusted member, and ends at or after the first entry in this node's
//!   log.
//!
//! # On failure
//! The node tries its peers in turn, indefinitely and with backoff. If it has no peers, was
//! removed, is not recognised, or its disk fails, it stops with a message that says what to do.

mod fetch;
mod plan;

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::sleep;

use self::fetch::{FetchError, fetch};
use self::plan::{Outcome, Phase};
use super::error::{HealError, StartError};
use super::limits::log_options;
use super::listeners::{bind_all, bind_native};
use super::metrics::observer::Observer;
use super::security::keys;
use super::security::tls::Certificates;
use crate::actors::Trust;
use crate::actors::raft::{ConsensusError, fetch_state_hash, is_supported_by};
use crate::config::NodeConfig;
use crate::entropy;
use crate::http::{HttpServer, Readiness};
use crate::net::Listener;
use crate::rpc::peer::{Lane, PeerConnections, PeerDialer};
use crate::rpc::server::refuse_while_repairing;
use crate::rpc::transport;
use crate::runtime::blocking;
use crate::storage::migrate::convert_log;
use crate::storage::repair::{DistrustMark, PeerBook, least_index, replace_state};
use crate::storage::state::{Loader, Prepared};
use crate::storage::{DataDir, NoHooks, SnapshotHeader, StorageError};
use crate::telemetry::NodeMetrics;
use crate::types::{ClusterRequest, ClusterResponse, Distrust, MembershipStatus, NodeId};

/// The timeout of a membership check.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);

/// A repair in progress.
struct Repair<'a> {
    config: &'a NodeConfig,
    directory: DataDir,
    peers: Vec<(NodeId, String)>,
    connections: PeerConnections,
    /// A peer's refusal of this node's identity.
    not_recognised: watch::Receiver<Option<String>>,
    reason: Distrust,
    /// The entry that a snapshot must include.
    least: Option<u64>,
    loader: Loader,
    fetched: Option<Prepared>,
    /// The last logged failure of each peer. A repeated failure is not logged again.
    logged_failures: BTreeMap<NodeId, String>,
    failure: Option<StorageError>,
}

/// Replaces the state of a stopped node. Returns when the node can start again.
pub(super) async fn heal(
    config: &NodeConfig,
    metrics: &NodeMetrics,
    cause: &StorageError,
) -> Result<(), StartError> {
    let directory = config.data_dir.clone();
    let directory = blocking(move || DataDir::open_existing(&directory)).await?;
    let reason = reason_of(&directory, cause)?;
    let trust = Trust::new();
    trust.distrust(reason.clone());
    for name in Distrust::NAMES {
        metrics.untrusted(name, name == reason.name());
    }
    let certificates = Certificates::load(config)?;
    let probes = serve_probes(config, metrics, &trust, &certificates).await;
    let healed = repair(config, metrics, &certificates, directory, reason.clone()).await;
    for server in probes {
        server.stop().await;
    }
    metrics.healed(if healed.is_ok() { "healed" } else { "failed" });
    metrics.untrusted(reason.name(), healed.is_err());
    healed
}

/// Returns why the state is untrusted, and records that on disk.
fn reason_of(directory: &DataDir, cause: &StorageError) -> Result<Distrust, StorageError> {
    match DistrustMark::read(directory.path())? {
        Some(reason) => Ok(reason),
        None => {
            let reason = Distrust::StateDamaged { detail: cause.to_string() };
            DistrustMark::write(directory.path(), &reason)?;
            Ok(reason)
        }
    }
}

async fn repair(
    config: &NodeConfig,
    metrics: &NodeMetrics,
    certificates: &Certificates,
    directory: DataDir,
    reason: Distrust,
) -> Result<(), StartError> {
    let cluster_key = keys::load(config)?;
    let identity = directory.identity();
    // The earlier claims are in the state, which is unreadable. An outdated claim does no harm
    // here.
    let claim = directory.claim(None, entropy::draw())?;
    let ours = transport::Identity {
        cluster_id: identity.cluster_id,
        node_id: identity.node_id,
        incarnation: identity.incarnation,
        claim: claim.claim,
    };
    let peers = known_peers(config, &directory)?;
    let (refusals, not_recognised) = watch::channel(None);
    let connections = PeerConnections::new(PeerDialer {
        not_recognised: refusals,
        observer: std::sync::Arc::new(Observer { metrics: metrics.clone(), trust: Trust::new() }),
        credentials: cluster_key.as_ref().map(|key| std::sync::Arc::new(key.peer_signer())),
        tls: certificates.to_peers.clone(),
        ..PeerDialer::new(ours)
    });
    let converted = directory.clone();
    blocking(move || convert_log(&converted, &NoHooks)).await?;
    let least = least_index(&directory, &log_options(config)).await?;

    let loader = Loader::new(directory.clone(), config.storage.state_map_bytes);
    let repair = Repair {
        config,
        directory,
        peers,
        connections,
        not_recognised,
        reason,
        least,
        loader,
        fetched: None,
        logged_failures: BTreeMap::new(),
        failure: None,
    };
    let listeners = bind_native(config, certificates).await.unwrap_or_else(|error| {
        tracing::warn!(%error, "cannot tell clients about the repair");
        Vec::new()
    });
    let refusing = Vec::from_iter(listeners.into_iter().map(|it| refuse_while_repairing(it, ours)));
    let repaired = Box::pin(repair.run()).await;
    for listener in refusing {
        listener.stop(Duration::ZERO).await;
    }
    repaired
}

/// Returns all other members that this node knows.
fn known_peers(
    config: &NodeConfig,
    directory: &DataDir,
) -> Result<Vec<(NodeId, String)>, StorageError> {
    let listed = config.initial_cluster.as_ref().map(|initial_members| initial_members.members());
    let listed = listed.into_iter().flatten().map(|(node, address)| (node, address.peer_addr));
    let mut peers: BTreeMap<NodeId, String> = listed.collect();
    // The addresses in the file are newer than the configured ones.
    peers.extend(PeerBook::read(directory.path())?);
    peers.remove(&directory.identity().node_id);
    Ok(peers.into_iter().collect())
}

/// Serves metrics and probes, which report why the node is not ready. The repair proceeds even if
/// that fails.
async fn serve_probes(
    config: &NodeConfig,
    metrics: &NodeMetrics,
    trust: &Trust,
    certificates: &Certificates,
) -> Vec<HttpServer> {
    let trust = trust.clone();
    let readiness = Readiness::new(&config.http, move |_| {
        let refusal = trust.check_serves();
        async move { refusal }
    });
    let dedicated = config.listen_metrics.address().map(|address| ("metrics", address, None));
    let listeners = [("http", config.listen_http, certificates.http.clone())];
    let mut servers = Vec::new();
    if config.profile().serves_probes_during_repair {
        let flags = config.etcd_flags();
        let urls = if flags.metrics.is_empty() { &flags.clients } else { &flags.metrics };
        for listener in bind_all(urls.clone(), certificates.http.clone()).await.unwrap_or_default()
        {
            let metrics = metrics.clone();
            let readiness = readiness.clone().with_etcd_probes(config.profile().has_etcd_probes);
            servers.push(HttpServer::start(
                "metrics",
                listener,
                &config.http,
                metrics,
                readiness,
                None,
            ));
        }
    }
    for (name, address, tls) in listeners.into_iter().chain(dedicated) {
        match Listener::bind(&address.to_string()).await {
            Ok(listener) => {
                let metrics = metrics.clone();
                let readiness = readiness.clone();
                let listener = listener.with_tls(tls);
                let server =
                    HttpServer::start(name, listener, &config.http, metrics, readiness, None);
                servers.push(server);
            }
            Err(error) => tracing::warn!(%error, "cannot serve metrics during the repair"),
        }
    }
    servers
}

impl Repair<'_> {
    async fn run(mut self) -> Result<(), StartError> {
        let peers = self.peers.len();
        tracing::warn!(reason = %self.reason, peers, least = self.least, "repairing the state");
        let mut phase = plan::begin(peers);
        loop {
            let outcome = match phase {
                Phase::Fetch { peer, .. } => self.fetch(peer).await,
                Phase::Install { peer, .. } => self.install(peer).await,
                Phase::Wait { .. } if self.is_removed().await => {
                    return Err(ConsensusError::Removed.into());
                }
                Phase::Wait { round } => {
                    if let Some(refusal) = self.not_recognised.borrow().clone() {
                        return Err(StartError::NotRecognised(refusal));
                    }
                    sleep(plan::pause(round)).await;
                    Outcome::Done
                }
                Phase::Healed => return Ok(()),
                Phase::Alone => {
                    let path = self.directory.path().to_owned();
                    return Err(HealError::Alone { path, reason: self.reason }.into());
                }
                Phase::Failed => {
                    return Err(
                        HealError::from(self.failure.unwrap_or(StorageError::ShutDown)).into()
                    );
                }
            };
            phase = plan::next(phase, outcome, peers);
        }
    }

    /// Returns whether the cluster reports that this node is no longer a member.
    async fn is_removed(&self) -> bool {
        let node_id = self.directory.identity().node_id;
        for (node, address) in &self.peers {
            let peer = self.connections.peer(*node, address, Lane::Control);
            let response =
                peer.cluster(ClusterRequest::MembershipStatus { node_id }, STATUS_TIMEOUT).await;
            if let Ok(ClusterResponse::MembershipStatus(status)) = response {
                return matches!(
                    status,
                    MembershipStatus::Removed | MembershipStatus::JoinFailed { .. }
                );
            }
        }
        false
    }

    async fn fetch(&mut self, peer: usize) -> Outcome {
        let (node, address) = self.peers[peer].clone();
        let connection = self.connections.peer(node, &address, Lane::Snapshot);
        let is_confirmed = |header: &SnapshotHeader| self.is_confirmed(header.clone());
        let fetched =
            Box::pin(fetch(&connection, &self.directory, &self.loader, self.least, is_confirmed))
                .await;
        match fetched {
            Ok(prepared) => {
                self.fetched = Some(prepared);
                Outcome::Done
            }
            Err(FetchError::Disk(error)) if !matches!(error, StorageError::Snapshot { .. }) => {
                self.failure = Some(error);
                Outcome::DiskFailed
            }
            Err(error) => self.peer_failed(node, &error.to_string()),
        }
    }

    /// Returns whether the state hashes of the responding members support the snapshot.
    async fn is_confirmed(&self, header: SnapshotHeader) -> bool {
        let index = header.last_log_id.map_or(0, |last| last.index);
        let response = self.peers.iter().map(|(node, address)| async {
            fetch_state_hash(&self.connections.peer(*node, address, Lane::Control), index).await
        });
        let answered = futures_util::future::join_all(response).await;
        is_supported_by(header.hash, answered.into_iter().flatten())
    }

    async fn install(&mut self, peer: usize) -> Outcome {
        let (node, _) = self.peers[peer];
        let Some(prepared) = self.fetched.take() else { return Outcome::PeerFailed };
        match replace_state(&self.directory, &log_options(self.config), prepared).await {
            Ok(applied) => {
                let applied = applied.map(|applied| applied.index);
                tracing::warn!(source = node, applied, "the state was replaced by a healthy one");
                Outcome::Done
            }

            Err(error) => {
                self.failure = Some(error);
                Outcome::DiskFailed
            }
        }
    }

    fn peer_failed(&mut self, node: NodeId, why: &str) -> Outcome {
        if self.logged_failures.insert(node, why.to_owned()).as_deref() != Some(why) {
            tracing::warn!(node, why, "cannot get a healthy state from a member; retrying");
        }
        Outcome::PeerFailed
    }
}
