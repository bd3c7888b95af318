//! The services of the listeners until the changeover.

use std::net::SocketAddr;

use http::{Request, Response, StatusCode, Uri};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::io::AsyncReadExt;
use tokio::sync::watch;
use tokio::time::timeout_at;

use super::proxy::Proxy;
use super::status::Status;
use crate::net::listener::{Connection, PlainConnection, Protocol, SetupError};
use crate::rpc::peer::takeover::{REQUEST, ReportExchange};

pub(super) struct Port {
    pub(super) service: Service,
    pub(super) status: watch::Receiver<Status>,
}

#[derive(Clone)]
pub(super) enum Service {
    /// Sends reports to other members. To etcd, this member looks down.
    Reports(ReportExchange),
    Probes,
    Proxy(Proxy),
}

impl Protocol for Port {
    fn name(&self) -> &'static str {
        "takeover"
    }

    /// A failure closes the connection, which is all that the client needs to know.
    async fn serve(
        &self,
        Connection { mut stream, remote, slot, setup_deadline, mut stop }: Connection,
    ) {
        let served = async {
            match &self.service {
                Service::Reports(exchange) => {
                    let report = async {
                        stream.read_u8().await.ok().filter(|first| *first == REQUEST[0])?;
                        let report = self.status.borrow().own.clone();
                        exchange.serve(&mut stream, remote, &report).await.ok()
                    };
                    timeout_at(setup_deadline, report).await.ok()?
                }
                Service::Probes => {
                    let probe =
                        service_fn(|request: Request<Incoming>| self.probe(request.uri().clone()));
                    let served = http1::Builder::new()
                        .keep_alive(false)
                        .serve_connection(TokioIo::new(stream), probe);
                    timeout_at(setup_deadline, served).await.ok()?.ok()
                }
                Service::Proxy(proxy) => {
                    // Beyond its address's share, a connection is served until its slot is needed.
                    let _ = slot.admit(&remote.ip().to_string());
                    proxy.serve(stream, remote, self.status.clone(), setup_deadline).await;
                    Some(())
                }
            }
        };
        tokio::select! {
            _ = served => {}
            () = stop.requested() => {}
        }
    }

    async fn refuse_plain(&self, _: PlainConnection) {}

    fn record_failure(&self, remote: SocketAddr, error: SetupError) {
        tracing::debug!(%remote, %error, "rejected a connection during the takeover");
    }
}

impl Port {
    /// A waiting member is ready while etcd serves its clients, so that a rolling update continues.
    async fn probe(&self, uri: Uri) -> Result<Response<String>, !> {
        let (is_ready, step) = {
            let status = self.status.borrow();
            (status.is_ready(), format!("takeover: {}", status.text))
        };
        let (is_ok, body) = match uri.path().split('/').nth(1) {
            Some("livez") => (true, format!("ok\n{step}\n")),
            Some("readyz") if is_ready => (true, format!("ok\n{step}\n")),
            Some("health") => {
                let is_ok = is_ready
                    || uri.query().is_some_and(|query| query.contains("serializable=true"));
                (
                    is_ok,
                    serde_json::json!({ "health": is_ok.to_string(), "reason": step }).to_string(),
                )
            }
            _ => (false, format!("{step}\n")),
        };
        let mut response = Response::new(body);
        *response.status_mut() =
            if is_ok { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
        Ok(response)
    }
}
