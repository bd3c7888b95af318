//! Requests to members that still run etcd. None of them changes anything there.

use std::time::Duration;

use bytes::Bytes;
use http::{Request, Response, StatusCode, request};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::Incoming;
use hyper::client::conn::{http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::time::timeout;
use tonic::{Code, Status};

use crate::etcd::ETCD_VERSION;
use crate::etcd::database::read::Member;
use crate::net::{Stream, TlsClient};
use crate::rpc::transport::open;

/// How long etcd may take to accept a connection, and to respond.
pub(super) const QUERY_TIMEOUT: Duration = Duration::from_secs(5);
const RESPONSE_BYTES_MAX: usize = 1 << 20;
const CLUSTER_ID: &str = "x-etcd-cluster-id";

/// A gRPC frame with a linearizable `RangeRequest` that only counts the key `health`.
const RANGE: &[u8] = b"\0\0\0\0\x0a\x0a\x06health\x48\x01";
/// A gRPC frame with an empty message.
const EMPTY: &[u8] = &[0; 5];

/// What an etcd knows of a member.
pub(super) enum Standing {
    /// It is one of these members.
    Listed(Vec<Member>),
    Removed,
}

pub(super) async fn connect(address: &str, tls: Option<&TlsClient>) -> Result<Stream, String> {
    let opened = timeout(QUERY_TIMEOUT, open(address, tls, None, QUERY_TIMEOUT)).await;
    opened.map_err(|_| format!("{address} does not respond"))?.map_err(|error| error.to_string())
}

/// Asks the etcd with this peer address about a member of a cluster.
pub(super) async fn standing(
    address: &str,
    tls: Option<&TlsClient>,
    cluster: u64,
    member: u64,
) -> Result<Standing, String> {
    let cluster = format!("{cluster:x}");
    let listed = get(connect(address, tls).await?, address, Request::get("/members")).await?;
    if listed.headers().get(CLUSTER_ID).is_none_or(|id| *id != cluster) {
        return Err(format!("{address} belongs to another cluster"));
    }
    let members: Vec<Member> = serde_json::from_slice(listed.body())
        .map_err(|_| format!("{address} does not list its members"))?;
    if members.iter().any(|it| it.id == member) {
        return Ok(Standing::Listed(members));
    }
    // Only the request for a Raft stream tells a removal from a list that is behind. It names no
    // recipient, so etcd never opens the stream.
    let request = Request::get(format!("/raft/stream/message/{member:x}"))
        .header(CLUSTER_ID, cluster)
        .header("x-server-version", ETCD_VERSION);
    match get(connect(address, tls).await?, address, request).await?.status() {
        StatusCode::GONE => Ok(Standing::Removed),
        _ => Err(format!("{address} does not know this member yet")),
    }
}

/// Checks that a gRPC client is served. etcd confirms its quorum before it looks for a user, so a
/// refusal of the caller counts.
pub(super) async fn read(stream: Stream, address: &str) -> Result<(), String> {
    let status = call(stream, "KV/Range", RANGE).await?;
    match status.code() {
        Code::Ok | Code::InvalidArgument | Code::PermissionDenied | Code::Unauthenticated => Ok(()),
        _ => Err(format!("{address} refuses a read: {}", status.message())),
    }
}

/// Checks that an HTTP client is served.
pub(super) async fn health(stream: Stream, address: &str) -> Result<(), String> {
    let status = get(stream, address, Request::get("/health?exclude=NOSPACE")).await?.status();
    status.is_success().then_some(()).ok_or(format!("{address} answers /health with {status}"))
}

/// Returns whether etcd says that its authentication is disabled. Unlike `AuthStatus`, a login
/// without a name adds nothing to etcd's WAL.
pub(super) async fn is_open(stream: Stream) -> Result<bool, String> {
    let status = call(stream, "Auth/Authenticate", EMPTY).await?;
    match status.code() {
        Code::InvalidArgument => Ok(false),
        _ if status.message() == "etcdserver: authentication is not enabled" => Ok(true),
        _ => Err(status.message().to_owned()),
    }
}

async fn get(
    stream: Stream,
    address: &str,
    request: request::Builder,
) -> Result<Response<Bytes>, String> {
    let request = request.header("host", address.trim_start_matches("unix:"));
    let request = request.body(Full::<Bytes>::default()).map_err(text)?;
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await.map_err(text)?;
    Box::pin(receive(sender.send_request(request), connection)).await
}

async fn call(stream: Stream, method: &str, frame: &'static [u8]) -> Result<Status, String> {
    let scheme = if matches!(stream, Stream::Tls(_)) { "https" } else { "http" };
    let request = Request::post(format!("{scheme}://localhost/etcdserverpb.{method}"))
        .header("content-type", "application/grpc")
        .header("te", "trailers")
        .header("hasleader", "true")
        .body(Full::new(Bytes::from_static(frame)))
        .map_err(text)?;
    let handshake = http2::handshake(TokioExecutor::new(), TokioIo::new(stream));
    let (mut sender, connection) = Box::pin(handshake).await.map_err(text)?;
    let response = Box::pin(receive(sender.send_request(request), connection)).await?;
    Status::from_header_map(response.headers()).ok_or("etcd serves no gRPC there".to_owned())
}

/// Drives a connection until its response is complete. Trailers are added to the headers.
async fn receive(
    response: impl Future<Output = hyper::Result<Response<Incoming>>>,
    connection: impl Future<Output = hyper::Result<()>>,
) -> Result<Response<Bytes>, String> {
    let complete = async {
        let (mut head, body) = response.await.map_err(text)?.into_parts();
        let body = Limited::new(body, RESPONSE_BYTES_MAX).collect().await.map_err(text)?;
        head.headers.extend(body.trailers().cloned().unwrap_or_default());
        Ok(Response::from_parts(head, body.to_bytes()))
    };
    tokio::select! {
        complete = timeout(QUERY_TIMEOUT, complete) => {
            complete.map_err(|_| "etcd does not respond".to_owned())?
        }
        Err(error) = connection => Err(text(error)),
    }
}

fn text(error: impl ToString) -> String {
    error.to_string()
}
