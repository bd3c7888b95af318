//! The peer port. Under `chainfire etcd` it serves several protocols.

use std::net::SocketAddr;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use tokio::io::AsyncReadExt as _;
use tokio::time::timeout_at;

use super::listener::RpcProtocol;
use super::service::Acceptor;
use crate::net::listener::{Connection, PlainConnection, Protocol, SetupError};
use crate::net::tls::common_name;
use crate::net::{Listener, ListenerHandle};
use crate::rpc::peer::key_exchange::{self, KeyOffer};
use crate::rpc::peer::takeover::{self, ReportExchange};
use crate::rpc::transport::{Greeting, HandshakeError};
use crate::service::{AuditCaller, AuditLog, AuditRecord, Decision};
use crate::telemetry::LogLimit;
use crate::types::takeover::Report;

/// The protocols that the port serves in addition to the peer protocol.
pub struct SharedPort<C> {
    /// The native protocol.
    pub clients: RpcProtocol<C>,
    /// The cluster key, for new members.
    pub key: KeyOffer,
    /// Records each request for that key.
    pub audit: AuditLog,
    /// The takeover reports, for the members of an etcd cluster that was taken over.
    pub takeover: (ReportExchange, Box<dyn Fn() -> Report + Send + Sync>),
    /// Serves HTTP on a connection whose first byte has been read.
    pub http: Box<dyn Fn(u8, Connection) -> BoxFuture<'static, ()> + Send + Sync>,
}

impl<C> SharedPort<C> {
    /// Serves and audits a request for the cluster key, whose first byte has been read.
    async fn serve_key(&self, connection: &mut Connection) {
        let Connection { stream, remote, setup_deadline, .. } = connection;
        let name = stream.peer_certificate().and_then(common_name).unwrap_or_default();
        let caller = AuditCaller { access_key_id: name, user: String::new(), peer: Some(*remote) };
        let caller = Arc::new(caller);
        let record = |decision, outcome| {
            self.audit.record(AuditRecord {
                caller: Arc::clone(&caller),
                request_id: None,
                action: "cluster_key_send",
                target: String::new(),
                decision,
                outcome,
                revision: 0,
            });
        };
        let mut is_sent = false;
        let served = self.key.serve(stream, || {
            is_sent = true;
            tracing::info!(%remote, "sending the cluster key to a new member");
            record(Decision::Allowed, "ok");
        });
        if let Ok(Err(error)) = timeout_at(*setup_deadline, served).await {
            tracing::debug!(%remote, %error, "a request for the cluster key failed");
        }
        if !is_sent {
            record(Decision::Refused("not_a_member"), "");
        }
    }
}

/// Serves peers on `listener`, along with the protocols in `shared`.
pub fn serve_peers<P: Acceptor, C: Acceptor>(
    listener: Listener,
    peers: Arc<RpcProtocol<P>>,
    shared: Option<Arc<SharedPort<C>>>,
) -> ListenerHandle {
    let limits = peers.connection_limits();
    listener.serve(PeerPort { peers, shared, log_limit: LogLimit::default() }, limits)
}

/// Passes each connection to the protocol that its first message asks for.
struct PeerPort<P, C> {
    log_limit: LogLimit,
    peers: Arc<RpcProtocol<P>>,
    shared: Option<Arc<SharedPort<C>>>,
}

impl<P: Acceptor, C: Acceptor> Protocol for PeerPort<P, C> {
    fn name(&self) -> &'static str {
        self.peers.name()
    }

    async fn serve(&self, mut connection: Connection) {
        let Some(shared) = &self.shared else { return self.peers.serve(connection).await };
        let Connection { stream, remote, setup_deadline, .. } = &mut connection;
        let read = match timeout_at(*setup_deadline, stream.read_u8()).await {
            Ok(Ok(first @ b'A'..=b'Z')) => return (shared.http)(first, connection).await,
            Ok(Ok(first)) if first == key_exchange::REQUEST[0] => {
                return Box::pin(shared.serve_key(&mut connection)).await;
            }
            Ok(Ok(first)) if first == takeover::REQUEST[0] => {
                let (exchange, report) = &shared.takeover;
                match timeout_at(*setup_deadline, exchange.serve(stream, *remote, &report())).await
                {
                    Ok(Ok(())) => return,
                    Ok(Err(error)) => Ok(Err(error.into())),
                    Err(elapsed) => Err(elapsed),
                }
            }
            Ok(Ok(first)) => {
                timeout_at(*setup_deadline, Greeting::read(&mut [first].chain(stream))).await
            }
            Ok(Err(error)) => Ok(Err(error.into())),
            Err(elapsed) => Err(elapsed),
        };
        match read.unwrap_or(Err(HandshakeError::Timeout)) {
            Ok(greeting) if greeting.is_of_client() => {
                Box::pin(shared.clients.serve_greeted(connection, Some(greeting))).await;
            }
            Ok(greeting) => Box::pin(self.peers.serve_greeted(connection, Some(greeting))).await,
            Err(error) => self.peers.record_rejection(connection.remote, &error.into()),
        }
    }

    async fn refuse_plain(&self, refused: PlainConnection) {
        self.peers.refuse_plain(refused).await;
    }

    fn record_failure(&self, remote: SocketAddr, error: SetupError) {
        if error.is_tls_refusal() && self.log_limit.allows() {
            tracing::warn!(%remote, %error, "rejected connection on peer endpoint");
        }
        self.peers.record_failure(remote, error);
    }
}
