//! Takes over a member of an etcd cluster in its own directory, before the node starts.
//!
//! ```text
//!   convert --> wait for a majority --> fence and vote --> win --> start with the converted state
//!      |                |                     |
//!      +----------------+---------------------+--> another member serves: fence, start empty
//! ```
//!
//! # Invariants
//! - A member counts towards the majority only after its conversion has succeeded, so bad data is
//!   detected while a rollback to etcd is still possible.
//! - The new cluster has etcd's voters, so only a majority of them acknowledges a write.
//! - The listeners stay bound from here on. During the changeover, new connections wait in their
//!   accept queues.
//!
//! # On failure
//! The next start converts again, and resumes at the recorded step.

mod election;
pub mod forecast;
mod forwarding;
mod ports;
mod proxy;
mod queries;
mod routes;
pub mod source;
mod status;
mod survey;

use std::collections::BTreeMap;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use bytesize::ByteSize;
use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

use self::ports::{Port, Service};
use self::source::SOURCE_NODE;
use self::status::Status;
use self::survey::{Survey, listed_peers};
use super::listeners::Listeners;
use super::tls::Certificates;
use super::{StartError, keys, limits};
use crate::auth::ClusterKey;
use crate::auth::cluster_key::CLUSTER_KEY_FILE;
use crate::auth::credentials::ROOT_CREDENTIALS_FILE;
use crate::config::NodeConfig;
use crate::entropy;
use crate::etcd::database::convert::Converted;
use crate::etcd::database::read::MemberDirectory;
use crate::failpoint::crash_point;
use crate::net::{Listener, ListenerHandle};
use crate::rpc::peer::takeover::ReportExchange;
use crate::runtime::{Tasks, blocking};
use crate::storage::detached::finish_takeover;
use crate::storage::directory::takeover::{Takeover, begin_without_files, is_unused};
use crate::storage::names::ETCD_FENCED;
use crate::storage::{Identity, StateStore, StorageError};
use crate::types::takeover::{ElectionStep, Elector, Invitation, Rank, Report};
use crate::types::{ClusterId, NodeId};

/// How often a conversion reports its progress.
const PROGRESS_EVERY: Duration = Duration::from_secs(2);

struct Member<'a> {
    config: &'a NodeConfig,
    directory: Arc<Takeover>,
    /// The operator's cluster key, or a new one that is kept only if this member wins.
    key: ClusterKey,
    status: watch::Sender<Status>,
    listeners: &'a Listeners,
    servers: Mutex<Vec<ListenerHandle>>,
}

enum Outcome {
    /// This member's data becomes that of the etcd cluster with this ID.
    Won(Converted, u64),
    /// The cluster has changed over. The number is etcd's ID of this member.
    Invited(Invitation, u64),
}

/// Converts etcd's directory into this node's, and returns the bound listeners. Returns `None` if
/// the directory is not etcd's.
pub(super) async fn run(
    config: &NodeConfig,
    certificates: &Certificates,
    tasks: &Tasks,
) -> Result<Option<Listeners>, StartError> {
    let (Some(mode), path) = (&config.etcd_mode, config.data_dir.clone()) else { return Ok(None) };
    let tls = certificates.to_peers.as_ref();
    // An etcd that the new cluster stops tells the operator to remove its directory.
    if is_unused(&path) && !listed_peers(config).is_empty() && !config.auth.insecure_no_auth {
        let exchange = &ReportExchange::new(Some(&load_key(config)?), mode.trusts_network);
        if (Survey { config, exchange, tls }).invitation().await.is_some() {
            begin_without_files(&path)?;
        }
    }
    let Some((directory, step)) = blocking(move || Takeover::open(&path)).await? else {
        return Ok(None);
    };
    let key = load_key(config)?;
    let exchange = ReportExchange::new(Some(&key), mode.trusts_network);
    let listeners = Listeners::bind(config, certificates, tasks).await?;
    let status = watch::Sender::new(Status {
        own: Report::Converting,
        text: String::new(),
        peers: BTreeMap::new(),
        routes: routes::Routes::default(),
    });
    let member = Member {
        config,
        directory: Arc::new(directory),
        key,
        status,
        listeners: &listeners,
        servers: Mutex::default(),
    };
    member.report("reading etcd's log".to_owned());
    for listener in listeners.more_peers.iter().chain([&listeners.peer]) {
        member.serve(listener.clone(), Service::Reports(exchange.clone()));
    }
    listeners.metrics.iter().for_each(|listener| member.serve(listener.clone(), Service::Probes));

    let outcome =
        Box::pin(member.take_part(&Survey { config, exchange: &exchange, tls }, step)).await?;
    join_all(member.take_servers().into_iter().map(|server| server.stop(Duration::ZERO))).await;
    member.finish(outcome).await?;
    Ok(Some(listeners))
}

fn load_key(config: &NodeConfig) -> Result<ClusterKey, StartError> {
    match source::has_key_file(config) || config.auth.insecure_no_auth {
        true => keys::load(config)?.ok_or_else(|| failed(config, "insecure_no_auth is set")),
        false => Ok(ClusterKey::generate_shared(&mut entropy::source())),
    }
}

/// Returns the callback that reports to the remaining etcd members how to enter this cluster.
pub(super) fn reporter(
    cluster_id: ClusterId,
    state: &StateStore,
) -> Box<dyn Fn() -> Report + Send + Sync> {
    let (registry, peers) = (state.node_registry(), state.peer_addrs());
    Box::new(move || {
        let (registry, peers) = (Arc::clone(&registry.borrow()), BTreeMap::clone(&peers.borrow()));
        if registry.last_node_id == 0 || peers.is_empty() {
            return Report::Converting;
        }
        Report::Serving(Invitation { cluster_id, awaited: registry.awaited().collect(), peers })
    })
}

impl Member<'_> {
    /// Reads etcd's files and takes part in the election. After the changeover the files do not
    /// matter, so they may then be damaged or missing.
    async fn take_part(
        &self,
        survey: &Survey<'_>,
        step: ElectionStep,
    ) -> Result<Outcome, StartError> {
        let config = self.config;
        let (settings, path) = (config.clone(), self.directory.source());
        let mut etcd = match blocking(move || source::open(&settings, &path)).await {
            Ok(etcd) => etcd,
            Err(error) => {
                let is_stopped = !MemberDirectory::is_in_use(&self.directory.source());
                let invitation = survey.invitation().await.filter(|_| is_stopped);
                let (invitation, member) = invitation.ok_or_else(|| failed(config, &error))?;
                tracing::warn!(%error, "takeover: cannot read etcd's files, which are no longer needed");
                return Ok(Outcome::Invited(invitation, member));
            }
        };
        if config.etcd_mode.as_ref().is_some_and(|mode| mode.forces_new_cluster) {
            if let Some(objection) = survey.objection_to_force(&etcd).await {
                return Err(failed(config, objection));
            }
            etcd.remove_other_members();
        }
        let etcd = Arc::new(etcd);
        self.status.send_modify(|status| status.peers = status::peers_of(&etcd, config));
        tokio::select! {
            outcome = self.decide(&etcd, step) => outcome,
            error = Box::pin(forwarding::maintain(&self.status, survey, &etcd)) => Err(error),
            never = status::poll(&self.status, survey.exchange, survey.tls) => match never {},
        }
    }

    async fn decide(
        &self,
        etcd: &Arc<MemberDirectory>,
        step: ElectionStep,
    ) -> Result<Outcome, StartError> {
        let (cluster, cancel) = (etcd.wal.cluster_id, CancellationToken::new());
        let invited = |invitation| Outcome::Invited(invitation, etcd.wal.member_id);
        let _cancel_at_shutdown = cancel.clone().drop_guard();
        let mut changes = self.status.subscribe();
        let mut conversion = pin!(self.convert(Arc::clone(etcd), cancel.clone()));
        let converted = tokio::select! {
            converted = &mut conversion => converted,
            _ = async { changes.wait_for(|it| it.invitation(cluster).is_some()).await.is_ok() } => {
                cancel.cancel();
                conversion.await
            }
        };
        let converted = match converted {
            Ok(converted) => converted,
            // After the changeover, this member's data does not matter.
            Err(error) => {
                let is_known = |it: &Status| {
                    !cancel.is_cancelled() && it.peers.values().all(|peer| peer.report.is_some())
                };
                let status =
                    changes.wait_for(|it| it.invitation(cluster).is_some() || is_known(it)).await;
                return status.ok().and_then(|it| it.invitation(cluster)).map(invited).ok_or(error);
            }
        };
        crash_point("takeover.converted");
        let rank = Rank { last: etcd.wal.last(), member: etcd.wal.member_id };
        let invitation = self
            .elect(cluster, Elector { rank, voter_sets: etcd.voter_sets.clone(), step })
            .await?;
        Ok(invitation.map_or(Outcome::Won(converted, cluster), invited))
    }

    async fn convert(
        &self,
        etcd: Arc<MemberDirectory>,
        cancel: CancellationToken,
    ) -> Result<Converted, StartError> {
        let (config, directory, key) =
            (self.config.clone(), Arc::clone(&self.directory), self.key.clone());
        let (started, total) =
            (Instant::now(), ByteSize(etcd.database.metadata().map_or(0, |it| it.len())));
        let read = Arc::new(AtomicU64::new(0));
        let counter = Arc::clone(&read);
        let mut conversion = pin!(blocking(move || {
            source::convert(
                &config,
                &source::source_of(&etcd),
                &directory.staging(),
                &key,
                &|bytes| {
                    counter.store(bytes, Relaxed);
                    !cancel.is_cancelled()
                },
            )
        }));
        let converted = loop {
            self.report(format!(
                "converting etcd's database: {} read from a file of {total}",
                ByteSize(read.load(Relaxed)).min(total)
            ));
            if let Ok(converted) = timeout(PROGRESS_EVERY, &mut conversion).await {
                break converted.map_err(|error| failed(self.config, error))?;
            }
        };
        let Converted { revision, versions, replayed, .. } = converted;
        tracing::info!(revision, versions, replayed, elapsed = ?started.elapsed(), "takeover: converted etcd's data");
        Ok(converted)
    }

    /// Runs the election. Returns `None` if this member wins.
    async fn elect(
        &self,
        cluster: u64,
        mut own: Elector,
    ) -> Result<Option<Invitation>, StartError> {
        let (mut changes, mut is_proxy, mut was_ready) = (self.status.subscribe(), false, false);
        while own.step != ElectionStep::Won {
            self.status.send_modify(|status| status.own = Report::Electing(cluster, own.clone()));
            let (others, invitation, peers, may_proxy, is_ready) = {
                let status = changes.borrow_and_update();
                (
                    status.electors(cluster),
                    status.invitation(cluster),
                    status.describe_peers(),
                    status.is_proxy(),
                    status.is_ready(),
                )
            };
            if invitation.is_some() {
                return Ok(invitation);
            }
            let step = election::next_step(&own, &others);
            if step != own.step {
                let directory = Arc::clone(&self.directory);
                blocking(move || directory.advance(step)).await?;
                own.step = step;
                continue;
            }
            if let ElectionStep::Voted(Rank { member, .. }) = step {
                self.report(format!(
                    "etcd's files are fenced; waiting until member {member:x} is elected and serves"
                ));
            } else if let Some(peers) = peers {
                let advice = self.status.borrow().advice();
                self.report(format!("waiting for a majority of the voters{peers}{advice}"));
                if may_proxy && !std::mem::replace(&mut is_proxy, true) {
                    self.start_proxy();
                }
                if is_ready && !std::mem::replace(&mut was_ready, true) {
                    // Tools that replace the members one by one wait for one of these two signals.
                    tracing::info!("ready to serve client requests");
                    super::run::notify_systemd();
                }
            }
            changes.changed().await.expect("this member holds the sender");
        }
        Ok(None)
    }

    async fn finish(self, outcome: Outcome) -> Result<(), StartError> {
        let is_source = matches!(outcome, Outcome::Won(..));
        let (cluster_id, node_id, peers): (_, NodeId, _) = match outcome {
            Outcome::Won(converted, cluster) => {
                self.report(format!(
                    "the cluster changes over with this member's data, at revision {}",
                    converted.revision
                ));
                self.save_key()?;
                // etcd's clients see the first half. The second distinguishes two restores of one
                // cluster.
                let id = u128::from(cluster) << 64 | u128::from(entropy::draw::<u64>());
                (ClusterId(id), SOURCE_NODE, converted.peers)
            }
            Outcome::Invited(Invitation { cluster_id, awaited, peers }, member) => {
                let reason = "a cluster with this ID runs Chainfire and does not expect this member. To restore a \
                    snapshot, stop all members first; to rejoin, remove and add the member, with an empty directory";
                let node_id = *awaited.get(&member).ok_or_else(|| failed(self.config, reason))?;
                self.report("the cluster has changed over; receiving its snapshot".to_owned());
                (cluster_id, node_id, peers)
            }
        };
        tracing::info!("takeover: etcd's files are kept in {ETCD_FENCED}");
        let identity = Identity {
            cluster_id,
            node_id,
            incarnation: entropy::draw(),
            name: self.config.name.clone(),
        };
        let (directory, map_bytes) = (self.directory, limits::state_options(self.config).map_bytes);
        Ok(blocking(move || finish_takeover(&directory, &identity, &peers, is_source, map_bytes))
            .await?)
    }

    fn save_key(&self) -> Result<(), StartError> {
        if !source::has_key_file(self.config) {
            self.key.create(&self.config.data_dir.join(CLUSTER_KEY_FILE))?;
            tracing::info!("takeover: created {CLUSTER_KEY_FILE} in the data directory");
        }
        let credentials = self.config.data_dir.join(ROOT_CREDENTIALS_FILE);
        if self.key.is_shared() && !credentials.exists() {
            self.key.root_credentials().create(&credentials)?;
            tracing::info!("takeover: created {ROOT_CREDENTIALS_FILE} in the data directory");
        }
        Ok(())
    }

    fn start_proxy(&self) {
        for listener in &self.listeners.etcd {
            self.serve(
                listener.clone().with_tls(None),
                Service::Proxy(proxy::Proxy::new(self.config, listener)),
            );
        }
        tracing::info!("takeover: forwarding clients to etcd");
    }

    fn serve(&self, listener: Listener, service: Service) {
        let port = Port { service, status: self.status.subscribe() };
        self.servers.lock().push(listener.serve(port, limits::etcd_limits(self.config)));
    }

    fn take_servers(&self) -> Vec<ListenerHandle> {
        std::mem::take(&mut self.servers.lock())
    }

    /// Shows the current step in the log, the probes and `doctor`.
    fn report(&self, text: String) {
        if self.status.borrow().text != text {
            tracing::info!("takeover: {text}");
            self.directory.set_progress(&text);
            self.status.send_modify(|status| status.text = text);
        }
    }
}

fn failed(config: &NodeConfig, reason: impl ToString) -> StartError {
    let reason = format!(
        "{}. etcd's files are unchanged; see docs/operations/takeover.md",
        reason.to_string()
    );
    StorageError::io("take over", &config.data_dir, io::Error::other(reason)).into()
}
