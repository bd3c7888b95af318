//! The calls of clients over tarpc. They are passed to a [`Session`].

use std::future::Future;
use std::net::SocketAddr;
use std::sync::Arc;

use tarpc::ServerError;
use tarpc::context::Context;
use tokio::time::Instant;

use super::service::Service;
use crate::rpc::api::{StoreRequest, StoreResponse};
use crate::rpc::transport::{SessionUser, remaining};
use crate::service::{Backend, Session, Watcher};

/// The calls of one connection.
#[derive(Clone)]
pub struct StoreService {
    session: Arc<Session>,
    /// The watches of the connection.
    watcher: Arc<Watcher>,
}

impl StoreService {
    /// Creates the service of a new connection.
    pub(super) fn new(
        backend: Arc<Backend>,
        user: Option<SessionUser>,
        remote: SocketAddr,
    ) -> Self {
        let session = Arc::new(Session::new(backend, user, Some(remote)));
        let watcher = Arc::new(session.watcher());
        Self { session, watcher }
    }
}

impl Service for StoreService {
    type Request = StoreRequest;

    fn revoked(&self) -> impl Future<Output = ()> + Send + 'static {
        self.session.revoked()
    }

    /// The returned future is as large as the largest call, and it is moved into the connection's
    /// set of handlers. Calls with large futures are therefore boxed, to keep reads cheap.
    async fn call(
        self,
        context: Context,
        request: StoreRequest,
    ) -> Result<StoreResponse, ServerError> {
        use {StoreRequest as Request, StoreResponse as Response};
        let (session, deadline) = (&*self.session, Instant::now() + remaining(&context));
        Ok(match request {
            Request::Write { request } => {
                Response::Write(Box::pin(session.write_native(request, deadline)).await)
            }
            Request::Range { request } => Response::Range(session.range(request, deadline).await),
            Request::ReadTxn { request, serializable } => {
                Response::ReadTxn(session.read_txn(request, serializable, deadline).await)
            }
            Request::Status {} => Response::Status(session.status()),
            Request::Members {} => Response::Members(session.members()),
            Request::SnapshotOpen { request } => {
                Response::SnapshotOpen(session.snapshot_open(request, deadline).await)
            }
            Request::SnapshotRead { request } => {
                Response::SnapshotRead(session.snapshot_read(request).await)
            }
            Request::StreamOpen {} => {
                Response::StreamOpen(Box::pin(session.stream_open(deadline)).await)
            }
            Request::StreamRead { request } => {
                Response::StreamRead(Box::pin(session.stream_read(request)).await)
            }
            Request::Cluster { request } => {
                Response::Cluster(Box::pin(session.cluster(request, deadline)).await)
            }
            Request::Access { request } => {
                Response::Access(Box::pin(session.access(request, deadline)).await)
            }
            Request::Lease { request } => {
                Response::Lease(Box::pin(session.lease(request, deadline)).await)
            }
            Request::Defragment {} => Response::Defragment(Box::pin(session.defragment()).await),
            Request::Ranges { requests } => {
                Response::Ranges(session.ranges(requests, deadline).await)
            }
            Request::Writes { requests } => {
                Response::Writes(Box::pin(session.writes(requests, deadline)).await)
            }
            Request::Actors {} => Response::Actors(session.actors()),
            Request::Health {} => Response::Health(Box::pin(session.health()).await),
            Request::Rates {} => Response::Rates(session.rates()),
            Request::Console {} => Response::Console(session.console()),
            Request::TrustsNetwork {} => Response::TrustsNetwork(session.trusts_network()),
            Request::PointAt { time_ms } => {
                Response::PointAt(Box::pin(session.point_at(time_ms, deadline)).await)
            }
            Request::Conditions {} => Response::Conditions(session.conditions()),
            Request::SetReadOnly { request_id: id, is_read_only: is_on } => {
                Response::SetReadOnly(Box::pin(session.set_read_only(id, is_on, deadline)).await)
            }
            Request::PendingMoves {} => {
                Response::PendingMoves(Box::pin(session.pending_moves()).await)
            }
            Request::ForeignBackups {} => Response::ForeignBackups(session.foreign_backups()),
            Request::Import { request_id, request } => {
                Response::Import(Box::pin(session.import(request_id, request, deadline)).await)
            }
            Request::Watch { request } => {
                Response::Watch(Box::pin(self.watcher.watch(request, deadline)).await)
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rpc::server::peer_service::PeerService;

    /// Returns the size of a call's future in bytes.
    fn size_of_call<S: Service, F>(_: impl Fn(S, Context, S::Request) -> F) -> usize {
        size_of::<F>()
    }

    #[test]
    fn a_call_is_cheap_to_move() {
        let store =
            size_of_call(|service: StoreService, context, request| service.call(context, request));
        let peer =
            size_of_call(|service: PeerService, context, request| service.call(context, request));
        assert!(store <= 1_536 && peer <= 1_536, "{store} and {peer} bytes: box the largest");
    }
}
