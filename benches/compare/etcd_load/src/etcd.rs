//! A minimal etcd client for the load generator.

use std::path::Path;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream;
use http::uri::PathAndQuery;
use prost::Message;
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tokio::time::{Instant, sleep, timeout};
use tonic::client::Grpc;
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint, Identity};
use tonic::{Request, Status, Streaming};
use tonic_prost::ProstCodec;

use crate::messages::{
    Compare, LeaseGrantRequest, LeaseGrantResponse, PutRequest, PutResponse, RangeRequest,
    RangeResponse, RequestOp, StatusRequest, StatusResponse, TxnRequest, TxnResponse,
};

/// The request timeout, which matches that of Chainfire's client.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// How long opening a connection may take.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a running cluster may take to elect a leader.
const LEADER_TIMEOUT: Duration = Duration::from_secs(10);

/// How long one attempt may take while a node starts, and the pause between two.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
const PROBE_PAUSE: Duration = Duration::from_millis(5);

/// Connections to one or more nodes, used round-robin.
#[derive(Debug)]
pub struct Etcd {
    connections: Vec<Channel>,
    next: AtomicUsize,
}

/// The TLS settings of every connection, if it uses TLS.
static TLS: OnceLock<ClientTlsConfig> = OnceLock::new();

/// `Compare.CompareTarget.MOD`.
const TARGET_MOD: i32 = 2;

impl Etcd {
    /// Opens `connections` connections, spread over the endpoints.
    pub async fn connect(endpoints: &[String], connections: usize) -> Result<Self, String> {
        let mut opened = Vec::new();
        for endpoint in endpoints.iter().cycle().take(connections) {
            opened.push(open(endpoint).await?);
        }
        Ok(Self { connections: opened, next: AtomicUsize::new(0) })
    }

    /// Stores a value, attached to `lease` unless that is 0. Returns the revision.
    pub async fn put(&self, key: Bytes, value: Bytes, lease: i64) -> Result<u64, String> {
        let request = PutRequest { key, value, lease };
        let response: PutResponse = self.call("/etcdserverpb.KV/Put", request).await?;
        Ok(response.header.map_or(0, |header| header.revision.cast_unsigned()))
    }

    /// Stores pairs in one transaction.
    pub async fn put_all(&self, pairs: impl Iterator<Item = (Bytes, Bytes)>) -> Result<(), String> {
        let put = |(key, value)| RequestOp {
            range: None,
            put: Some(PutRequest { key, value, lease: 0 }),
        };
        let request = TxnRequest { success: pairs.map(put).collect(), ..TxnRequest::default() };
        self.call("/etcdserverpb.KV/Txn", request).await
    }

    /// Grants a lease of `ttl` seconds and returns its ID.
    pub async fn grant(&self, ttl: i64) -> Result<i64, String> {
        let request = LeaseGrantRequest { ttl };
        let response: LeaseGrantResponse =
            self.call("/etcdserverpb.Lease/LeaseGrant", request).await?;
        Ok(response.id)
    }

    /// The revision of the store.
    pub async fn revision(&self) -> Result<u64, String> {
        let request = RangeRequest { key: "revision".into(), ..RangeRequest::default() };
        let response: RangeResponse = self.call("/etcdserverpb.KV/Range", request).await?;
        Ok(response.header.map_or(0, |header| header.revision.cast_unsigned()))
    }

    /// Opens a bidirectional stream on the next connection. It sends the first request at once,
    /// because etcd sends nothing before that.
    pub async fn stream<Q, A>(
        &self,
        path: &'static str,
        first: Q,
    ) -> Result<(UnboundedSender<Q>, Streaming<A>), String>
    where
        Q: Message + Send + Sync + 'static,
        A: Message + Default + Send + Sync + 'static,
    {
        let (sender, mut requests) = unbounded_channel();
        // The receiver is in scope.
        let _ = sender.send(first);
        let requests = stream::poll_fn(move |context| requests.poll_recv(context));
        let mut grpc = self.next_connection().await?.max_decoding_message_size(usize::MAX);
        let codec = ProstCodec::<Q, A>::default();
        let path = PathAndQuery::from_static(path);
        let responses =
            grpc.streaming(Request::new(requests), path, codec).await.map_err(describe)?;
        Ok((sender, responses.into_inner()))
    }

    /// Reads one key and returns whether it exists.
    pub async fn get(&self, request: RangeRequest) -> Result<bool, String> {
        Ok(!self.range(request).await?.kvs.is_empty())
    }

    pub async fn range(&self, request: RangeRequest) -> Result<RangeResponse, String> {
        self.call("/etcdserverpb.KV/Range", request).await
    }

    /// Updates a key as Kubernetes does: puts if it has this mod revision, or else reads it. Returns
    /// whether it put, and the key's mod revision.
    pub async fn swap(&self, key: &Bytes, known: i64, value: Bytes) -> Result<(bool, i64), String> {
        let put = Some(PutRequest { key: key.clone(), value, lease: 0 });
        let range = Some(RangeRequest { key: key.clone(), ..RangeRequest::default() });
        let compare = Compare { target: TARGET_MOD, key: key.clone(), mod_revision: Some(known) };
        let request = TxnRequest {
            compare: vec![compare],
            success: vec![RequestOp { range: None, put }],
            failure: vec![RequestOp { range, put: None }],
        };
        let response: TxnResponse = self.call("/etcdserverpb.KV/Txn", request).await?;
        if response.succeeded {
            return Ok((true, response.header.map_or(0, |header| header.revision)));
        }
        let mut pairs =
            response.responses.into_iter().flat_map(|it| it.range).flat_map(|it| it.kvs);
        Ok((false, pairs.next().map_or(0, |pair| pair.mod_revision)))
    }

    async fn status(&self) -> Result<StatusResponse, String> {
        self.call("/etcdserverpb.Maintenance/Status", StatusRequest {}).await
    }

    /// Makes a unary call.
    pub async fn call<Q, A>(&self, path: &'static str, request: Q) -> Result<A, String>
    where
        Q: Message + Send + Sync + 'static,
        A: Message + Default + Send + Sync + 'static,
    {
        let mut grpc = self.next_connection().await?.max_decoding_message_size(usize::MAX);
        let codec = ProstCodec::<Q, A>::default();
        let path = PathAndQuery::from_static(path);
        Ok(grpc.unary(Request::new(request), path, codec).await.map_err(describe)?.into_inner())
    }

    async fn next_connection(&self) -> Result<Grpc<Channel>, String> {
        let turn = self.next.fetch_add(1, Ordering::Relaxed) % self.connections.len();
        let mut grpc = Grpc::new(self.connections[turn].clone());
        grpc.ready().await.map_err(|error| format!("Unavailable: {error}"))?;
        Ok(grpc)
    }
}

/// Makes all later connections use mutual TLS, with `ca.crt`, `client.crt` and `client.key` from a
/// directory.
pub fn use_certificates(directory: &Path) -> Result<(), String> {
    let read = |name| {
        let path = directory.join(name);
        std::fs::read(&path).map_err(|error| format!("cannot read {}: {error}", path.display()))
    };
    let tls = ClientTlsConfig::new()
        .ca_certificate(Certificate::from_pem(read("ca.crt")?))
        .identity(Identity::from_pem(read("client.crt")?, read("client.key")?));
    TLS.set(tls).map_err(|_| "the certificates are already set".to_owned())
}

/// Formats a status without its metadata, so that equal failures are counted together.
pub fn describe(status: Status) -> String {
    format!("{:?}: {}", status.code(), status.message())
}

async fn open(endpoint: &str) -> Result<Channel, String> {
    let failed = |error| format!("cannot connect to {endpoint}: {error}");
    let target = match TLS.get() {
        Some(tls) => Endpoint::from_shared(format!("https://{endpoint}"))
            .and_then(|target| target.tls_config(tls.clone())),
        None => Endpoint::from_shared(format!("http://{endpoint}")),
    };
    target
        .map_err(failed)?
        .connect_timeout(CONNECT_TIMEOUT)
        .timeout(REQUEST_TIMEOUT)
        .tcp_nodelay(true)
        .connect()
        .await
        .map_err(failed)
}

/// Returns the endpoint whose node reports itself as the leader.
pub async fn find_leader(endpoints: &[String]) -> Result<String, String> {
    let until = Instant::now() + LEADER_TIMEOUT;
    while Instant::now() < until {
        for endpoint in endpoints {
            let node = Etcd::connect(std::slice::from_ref(endpoint), 1).await?;
            let Ok(status) = node.status().await else { continue };
            let member_id = status.header.map_or(0, |header| header.member_id);
            if status.leader != 0 && status.leader == member_id {
                return Ok(endpoint.clone());
            }
        }
        sleep(PROBE_PAUSE).await;
    }
    Err("none of the endpoints is the leader's".to_owned())
}

/// Waits until every endpoint has served a linearizable read.
pub async fn wait_until_ready(endpoints: &[String], at_most: Duration) -> Result<(), String> {
    let until = Instant::now() + at_most;
    for endpoint in endpoints {
        while let Err(reason) = probe(endpoint).await {
            if Instant::now() >= until {
                return Err(format!("{endpoint} is not ready: {reason}"));
            }
            sleep(PROBE_PAUSE).await;
        }
    }
    Ok(())
}

/// Attempts one linearizable read. It checks for a leader first: in etcd 3.4, a read that arrives
/// before there is a leader blocks for the server's timeout of several seconds, and so does every
/// read behind it.
async fn probe(endpoint: &String) -> Result<(), String> {
    let read = async {
        let node = Etcd::connect(std::slice::from_ref(endpoint), 1).await?;
        let status = node.status().await?;
        if status.leader == 0 {
            return Err("it knows no leader".to_owned());
        }
        let request = RangeRequest { key: "ready".into(), ..RangeRequest::default() };
        node.get(request).await.map(|_| ())
    };
    timeout(PROBE_TIMEOUT, read).await.unwrap_or_else(|_| Err("it gave no answer".to_owned()))
}
