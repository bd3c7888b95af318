//! `/version` and `/members` on the peer port, which operators' scripts read.

use std::convert::Infallible;
use std::sync::Arc;

use http::{Request, Response, StatusCode};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use serde_json::json;
use tokio::io::{AsyncReadExt as _, join, split};
use tokio::time::timeout_at;
use tonic::body::Body;

use super::Api;
use super::gateway::respond;
use super::probes::{self, JSON, TEXT};
use crate::net::listener::Connection;

/// The maximum size of a request's read buffer.
const BUFFER_BYTES_MAX: usize = 16 << 10;

impl Api {
    /// Serves one request, whose first byte has been read.
    pub async fn serve_peer_route(self: Arc<Self>, first: u8, connection: Connection) {
        let Connection { stream, remote, setup_deadline, .. } = connection;
        let is_trusted = self.mode.trusts_network
            || remote.ip().is_loopback()
            || stream.peer_certificate().is_some();
        let service = service_fn(move |request: Request<Incoming>| {
            let api = Arc::clone(&self);
            async move {
                let mut response = match request.uri().path() {
                    _ if !is_trusted => {
                        let text = "a peer certificate or ETCD_TRUST_NETWORK=true is required\n";
                        respond(StatusCode::FORBIDDEN, TEXT, text)
                    }
                    "/version" => probes::get(&api, "/version", None).await,
                    "/members" => api.members_document(),
                    _ => respond(StatusCode::NOT_FOUND, TEXT, "404 page not found\n"),
                };
                response.headers_mut().remove(http::header::ACCESS_CONTROL_ALLOW_ORIGIN);
                Ok::<_, Infallible>(response)
            }
        });
        let (rest, output) = split(stream);
        let stream = TokioIo::new(join(std::io::Cursor::new([first]).chain(rest), output));
        let served = http1::Builder::new()
            .keep_alive(false)
            .max_buf_size(BUFFER_BYTES_MAX)
            .serve_connection(stream, service);
        if let Ok(Err(error)) = timeout_at(setup_deadline, served).await {
            tracing::debug!(%remote, %error, "an HTTP request on the peer port failed");
        }
    }

    fn members_document(&self) -> Response<Body> {
        let (members, registry) = self.service.membership();
        let members = members.into_iter().map(|member| {
            let it = self.describe(member, &registry);
            let mut fields = json!({ "id": it.id, "peerURLs": it.peer_ur_ls });
            if !it.name.is_empty() {
                (fields["name"], fields["clientURLs"]) = (json!(it.name), json!(it.client_ur_ls));
            }
            if it.is_learner {
                fields["isLearner"] = json!(true);
            }
            fields
        });
        let mut response =
            respond(StatusCode::OK, JSON, format!("{}\n", serde_json::Value::from_iter(members)));
        let id = format!("{:x}", self.service.header().cluster_id.etcd_id());
        response.headers_mut().insert("x-etcd-cluster-id", id.parse().expect("hexadecimal digits"));
        response
    }
}
