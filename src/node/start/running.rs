//! The third stage: consensus and the actors run, but no port is served yet.

use std::sync::Arc;
use std::time::Duration;

use super::Lifetime;
use super::listeners::Listeners;
use super::prepared::Prepared;
use crate::actors::{
    ClientKeys, ExitReason, Keyring, NodeHandles, PeerKeys, RaftPeers, RunningActors,
};
use crate::auth::{CLIENT_SERVICE, ClusterKey, PEER_SERVICE};
use crate::entropy;
#[cfg(feature = "etcd")]
use crate::etcd::{Api, ApiParts, EtcdServer};
use crate::http::gateway::{Gateway, GatewayParts};
use crate::http::{HttpServer, Readiness};
use crate::net::{Listener, ListenerHandle};
use crate::node::error::StartError;
use crate::node::instance::{Endpoints, Instance};
use crate::node::origin::Origin;
use crate::node::storage::OpenStorage;
use crate::node::{founding, joining, keys, limits};
use crate::rpc::peer::{Incarnations, PeerConnections};
use crate::rpc::server::{self, PeerAcceptor, PeerService, StoreAcceptor};
use crate::rpc::transport::{self, Guard};
use crate::service::{
    Admission, AuditLog, Backend, FrontEnd, FrontEndCalls, PeerCalls, RequestLog,
};

/// A node that takes part in its cluster.
pub(super) struct Running {
    pub(super) prepared: Prepared,
    pub(super) storage: OpenStorage,
    pub(super) identity: transport::Identity,
    pub(super) audit: AuditLog,
    pub(super) connections: PeerConnections,
    /// The known incarnations of the peers, for both directions of connecting.
    pub(super) incarnations: Incarnations,
    /// What peers call.
    pub(super) raft_peers: RaftPeers,
    pub(super) actors: RunningActors,
}

impl Running {
    /// Serves peers first, founds or enters the cluster, and then serves clients.
    pub(super) async fn serve(self, listeners: Listeners) -> Result<Instance, StartError> {
        let Prepared { config, metrics, .. } = &self.prepared;
        let requests = Arc::new(RequestLog { metrics: metrics.clone(), audit: self.audit.clone() });
        let peers = self.serve_peers(listeners.peer, requests.clone());
        self.enter_cluster().await?;
        let backend = self.backend();
        let budget = Arc::new(limits::client_budget(&config.limits));
        let front_end = |calls| {
            let own = limits::gateway_budget(&config.limits);
            FrontEnd::new(calls, backend.clone(), budget.clone(), own, requests.clone())
        };
        #[cfg(feature = "etcd")]
        let etcd = listeners.etcd.map(|etcd| self.serve_etcd(etcd, front_end(FrontEndCalls::ETCD)));
        let readiness = self.readiness();
        let probes = listeners.metrics.map(|listener| self.serve_probes(listener, &readiness));
        let http = self.serve_http(listeners.http, front_end(FrontEndCalls::HTTP), readiness);
        let clients = self.serve_clients(listeners.client, backend, budget, requests);
        self.prepared.lifetime.tasks.root().run_loop("metrics", metrics.clone().keep_up());
        let Prepared { addresses, certificates, cluster_key, .. } = &self.prepared;
        let endpoints = Endpoints {
            client: addresses.client,
            peer: addresses.peer,
            etcd: addresses.etcd,
            http: http.local_addr(),
            metrics: probes.as_ref().map(HttpServer::local_addr),
            console_url: http.console_url(),
            has_certificates: !certificates.listeners().is_empty(),
            advertised_client: config.advertised_client(addresses.client),
            client_tls: certificates.to_members.clone(),
            root: cluster_key.as_ref().map(|key| keys::root_credentials(key, &config.data_dir)),
        };
        let shutdown_max = Duration::from_millis(config.limits.shutdown_timeout_ms);
        let Self { prepared: Prepared { metrics, lifetime, .. }, storage, actors, .. } = self;
        Ok(Instance {
            endpoints,
            actors,
            clients,
            peers,
            http,
            probes,
            #[cfg(feature = "etcd")]
            etcd,
            storage,
            metrics,
            shutdown_max,
            lifetime,
        })
    }

    fn serve_peers(&self, listener: Listener, requests: Arc<RequestLog>) -> ListenerHandle {
        let NodeHandles { snapshot, membership, .. } = &self.actors.handles;
        let (raft, audit) = (self.raft_peers.clone(), self.audit.clone());
        let calls = PeerCalls::new(
            raft,
            snapshot.clone(),
            membership.clone(),
            audit,
            self.prepared.metrics.clone(),
        );
        let acceptor = PeerAcceptor {
            identity: self.identity,
            guard: self.prepared.cluster_key.as_ref().map(peer_guard),
            incarnations: self.incarnations.clone(),
            service: PeerService::new(calls),
            bind_certificates: self.prepared.config.tls.bind_peers,
        };
        let limits = limits::peer_limits(&self.prepared.config.limits);
        server::serve(listener, acceptor, limits, Arc::new(limits::peer_budget()), requests)
    }

    /// Founds the cluster if this node is an initial member. If the cluster assigned its identity,
    /// watches in the background until the node is a member.
    async fn enter_cluster(&self) -> Result<(), StartError> {
        if let Origin::InitialMember = self.prepared.origin {
            return self.found().await;
        }
        let Prepared { config, introduction, lifetime, .. } = &self.prepared;
        let (raft, exit) = (self.actors.handles.raft.clone(), lifetime.exit.clone());
        let (data_dir, introduction) = (config.data_dir.clone(), introduction.clone());
        lifetime.tasks.root().run_job("join", joining::watch(data_dir, introduction, raft, exit));
        Ok(())
    }

    /// Founds the cluster if the log is empty and the identity allows it. A single node founds it
    /// at once; otherwise a background task waits for the answers of all other initial members.
    async fn found(&self) -> Result<(), StartError> {
        let Prepared { config, initial_members, .. } = &self.prepared;
        let consensus = self.actors.handles.members.clone();
        if consensus.is_founded().await? {
            return Ok(());
        }
        let identity = self.storage.directory.identity();
        if !founding::may_found(identity, initial_members, config.initial_cluster.is_some()) {
            let path = config.data_dir.display().to_string();
            return Err(StartError::OtherInitialMembers { path });
        }
        let members = initial_members.members();
        if members.len() == 1 {
            return Ok(consensus.found(members).await?);
        }
        let (peers, Lifetime { tasks, exit }) = (self.connections.clone(), &self.prepared.lifetime);
        let exit = exit.clone();
        tasks.root().run_job("bootstrap", async move {
            if let Err(error) = founding::found(&consensus, &peers, members).await {
                exit.report(ExitReason::ConsensusFailed(error.to_string()));
            }
        });
        Ok(())
    }

    fn backend(&self) -> Arc<Backend> {
        let stale_ms = self.prepared.config.limits.stale_reads_max_ms;
        let stale_max = (stale_ms > 0).then(|| Duration::from_millis(stale_ms));
        Backend::new(
            &self.actors.handles,
            self.audit.clone(),
            self.prepared.metrics.clone(),
            stale_max,
        )
    }

    fn serve_clients(
        &self,
        listener: Listener,
        backend: Arc<Backend>,
        budget: Arc<Admission>,
        requests: Arc<RequestLog>,
    ) -> ListenerHandle {
        let guard = self.actors.handles.auth.keyring().map(client_guard);
        let acceptor = StoreAcceptor { identity: self.identity, guard, backend };
        let limits = limits::client_limits(&self.prepared.config.limits);
        server::serve(listener, acceptor, limits, budget, requests)
    }

    #[cfg(feature = "etcd")]
    fn serve_etcd(&self, listener: Listener, service: FrontEnd) -> EtcdServer {
        let Prepared { config, metrics, .. } = &self.prepared;
        let api = Api::new(ApiParts {
            service,
            keyring: self.actors.handles.auth.keyring().cloned(),
            authorities: config.etcd_authorities(listener.local_addr()),
            timeout: Duration::from_millis(config.http.request_timeout_ms),
            range_bytes_max: config.etcd.range_bytes_max,
            metrics: metrics.clone(),
        });
        let limits = limits::etcd_limits(&config.limits, &config.http);
        EtcdServer::start(listener, api, limits, metrics.clone())
    }

    fn serve_http(
        &self,
        listener: Listener,
        service: FrontEnd,
        readiness: Readiness,
    ) -> HttpServer {
        let Prepared { config, metrics, .. } = &self.prepared;
        let parts = GatewayParts {
            service,
            keyring: self.actors.handles.auth.keyring().cloned(),
            authorities: config.http_authorities(listener.local_addr()),
        };
        let gateway = Some(Gateway::new(parts, &config.http));
        HttpServer::start("http", listener, &config.http, metrics.clone(), readiness, gateway)
    }

    /// Serves metrics and probes alone, whatever the other listeners have to do.
    fn serve_probes(&self, listener: Listener, readiness: &Readiness) -> HttpServer {
        let Prepared { config, metrics, .. } = &self.prepared;
        let (metrics, readiness) = (metrics.clone(), readiness.clone());
        HttpServer::start("metrics", listener, &config.http, metrics, readiness, None)
    }

    fn readiness(&self) -> Readiness {
        let (handles, raft) = (self.actors.handles.clone(), self.actors.handles.raft.clone());
        Readiness::new(&self.prepared.config.http, move |deadline| {
            let handles = handles.clone();
            async move { handles.check_ready(deadline).await }
        })
        .with_condition(move || crate::service::Condition::of(&raft))
    }
}

/// Returns what verifies the signatures of clients.
fn client_guard(keyring: &Arc<Keyring>) -> Guard {
    Guard {
        cluster_name: keyring.cluster_name().to_owned(),
        service: CLIENT_SERVICE,
        keys: Arc::new(ClientKeys(Arc::clone(keyring))),
    }
}

/// Returns what verifies the signatures of peers.
fn peer_guard(cluster_key: &ClusterKey) -> Guard {
    Guard {
        cluster_name: cluster_key.cluster_name.clone(),
        service: PEER_SERVICE,
        keys: Arc::new(PeerKeys::new(cluster_key, &mut entropy::source())),
    }
}
