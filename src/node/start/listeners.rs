//! The ports of a node, bound but not served yet.

use std::net::SocketAddr;

use crate::config::{ListenEtcd, NodeConfig, OptionalListener};
use crate::net::{ListenError, Listener};
use crate::node::tls::Certificates;
use crate::runtime::Tasks;
use crate::telemetry::NodeMetrics;

/// What is spoken over TLS on the port for HTTP.
const HTTP: &[&str] = &["http/1.1"];
/// What is spoken over TLS on the port for etcd's clients. Those with gRPC insist on HTTP/2.
const ETCD: &[&str] = &["h2", "http/1.1"];

/// The bound ports.
pub(super) struct Listeners {
    pub(super) client: Listener,
    pub(super) peer: Listener,
    pub(super) http: Listener,
    /// None: etcd's clients are not served.
    pub(super) etcd: Option<Listener>,
    /// For metrics and probes alone.
    pub(super) metrics: Option<Listener>,
}

/// The bound addresses for clients and peers.
#[derive(Clone, Copy)]
pub(super) struct BoundAddresses {
    pub(super) client: SocketAddr,
    pub(super) peer: SocketAddr,
    /// None: etcd's clients are not served.
    pub(super) etcd: Option<SocketAddr>,
}

impl Listeners {
    /// Binds every port, with TLS where it is configured.
    pub(super) async fn bind(
        config: &NodeConfig,
        tls: &Certificates,
        tasks: &Tasks,
    ) -> Result<Self, ListenError> {
        let client = Listener::bind(&config.listen_client.to_string()).await?;
        let peer = Listener::bind(&config.listen_peer.to_string()).await?;
        let http = Listener::bind(&config.listen_http.to_string()).await?;
        let listen_etcd = if cfg!(feature = "etcd") { config.listen_etcd } else { ListenEtcd::Off };
        let etcd = bind_optional(listen_etcd, "--listen-etcd").await?;
        let metrics = bind_optional(config.listen_metrics, "--listen-metrics").await?;
        let tls_for = |protocols| tls.http.clone().map(|tls| tls.with_protocols(protocols));
        Ok(Self {
            client: client.owned_by(tasks, "client-listener").with_tls(tls.client.clone()),
            peer: peer.owned_by(tasks, "peer-listener").with_tls(tls.peer.clone()),
            http: http.owned_by(tasks, "http-listener").with_tls(tls_for(HTTP)),
            etcd: etcd.map(|etcd| etcd.owned_by(tasks, "etcd-listener").with_tls(tls_for(ETCD))),
            metrics: metrics.map(|metrics| metrics.owned_by(tasks, "metrics-listener")),
        })
    }

    /// Says which ports carry keys and values in clear text to other machines.
    pub(super) fn warn_of_clear_text(&self, metrics: &NodeMetrics) {
        let listeners = [
            ("client", Some(&self.client)),
            ("peer", Some(&self.peer)),
            ("http", Some(&self.http)),
            ("etcd", self.etcd.as_ref()),
        ];
        for (name, listener) in listeners {
            let Some(listener) = listener else { continue };
            metrics.clear_text(name, listener.is_clear_text());
            if listener.is_clear_text() {
                tracing::warn!(
                    listener = name,
                    address = %listener.local_addr(),
                    "other machines connect without TLS: whoever can listen on the network reads keys \
                     and values; see the section [tls]"
                );
            }
        }
    }

    pub(super) fn addresses(&self) -> BoundAddresses {
        BoundAddresses {
            client: self.client.local_addr(),
            peer: self.peer.local_addr(),
            etcd: self.etcd.as_ref().map(Listener::local_addr),
        }
    }
}

/// Binds a port that the node can do without. When nobody asked for it, somebody else may have it.
async fn bind_optional<const PORT: u16>(
    listen: OptionalListener<PORT>,
    flag: &str,
) -> Result<Option<Listener>, ListenError> {
    let Some(address) = listen.address() else { return Ok(None) };
    match Listener::bind(&address.to_string()).await {
        Ok(listener) => Ok(Some(listener)),
        Err(error) if listen == OptionalListener::Auto => {
            tracing::warn!(%error, "the node does without; give {flag} another address, or off");
            Ok(None)
        }
        Err(error) => Err(error),
    }
}
