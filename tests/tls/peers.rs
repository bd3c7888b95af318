//! TLS on the peer listener.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use chainfire::auth::ClusterKey;
use chainfire::client::Client;
use chainfire::config::{NodeConfig, TlsConfig};
use chainfire::node::Node;
use chainfire::rpc::peer::ForwardedWrite;
use chainfire::testing::patient;
use chainfire::types::{Operation, OperationResponse, PutRequest};
use chainfire::wait::{WAIT_MAX, eventually, soon};
use tokio::time::Instant;

use super::certificates::{Authority, section};
use super::nodes::config;
use crate::support::ports::free_addresses;

/// The files and addresses that the nodes of one cluster share.
struct Cluster {
    directory: tempfile::TempDir,
    key: ClusterKey,
    authority: Authority,
    peers: [SocketAddr; 3],
}

impl Cluster {
    fn new() -> Self {
        let directory = tempfile::tempdir().expect("a directory");
        let key = ClusterKey::generate("tls", &mut chainfire::entropy::source());
        key.create(&directory.path().join("cluster-key.toml")).expect("written");
        let authority = Authority::new(directory.path(), "ours");
        Self { directory, key, authority, peers: free_addresses() }
    }

    fn key_file(&self) -> PathBuf {
        self.directory.path().join("cluster-key.toml")
    }

    /// A node whose clients and peers both need certificates.
    fn config(&self, name: &str) -> NodeConfig {
        let identity = self.authority.issue(name, &["127.0.0.1"]);
        let both = Some(section(&identity, Some(&self.authority.ca)));
        let tls = TlsConfig { client: both.clone(), peer: both, ..TlsConfig::default() };
        let mut config = config(&self.directory.path().join(name).join("data"), tls);
        config.name = name.to_owned();
        config.auth.cluster_key = Some(self.key_file());
        config
    }

    fn initial_member(&self, index: usize) -> NodeConfig {
        let mut config = self.config(&format!("n{index}"));
        config.listen_peer = self.peers[index];
        let members = self.peers.iter().enumerate();
        let members: Vec<String> = members.map(|(n, peer)| format!("n{n}={peer}")).collect();
        config.initial_cluster = Some(members.join(",").parse().expect("valid"));
        config
    }

    /// Checks that a client can connect to `node`.
    async fn assert_accepts_client(&self, node: &Node) {
        let identity = self.authority.issue("client", &["client"]);
        let client = patient(Client::builder())
            .endpoints([node.client_addr().to_string()])
            .credentials(&self.key.root_credentials())
            .tls(self.authority.client_with(identity));
        soon(client.connect()).await.expect("connected");
    }
}

/// Writes through `node`. A follower forwards the write over its connection to the leader.
async fn write(node: &Node) -> u64 {
    let put = PutRequest { key: "key".into(), value: "value".into(), ..PutRequest::default() };
    let write = ForwardedWrite::of_cluster(Operation::Put(put));
    match soon(node.handles().raft.propose(&write, Instant::now() + WAIT_MAX)).await {
        Ok(OperationResponse::Put(response)) => response.revision,
        other => panic!("not put: {other:?}"),
    }
}

fn refused(node: &Node, reason: &str) -> bool {
    let start =
        format!("chainfire_refused_connections_total{{listener=\"peer\",reason=\"{reason}\"}}");
    node.metrics().render().lines().any(|line| line.starts_with(&start) && !line.ends_with(" 0"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
#[ignore = "slow; run with cargo test -- --ignored"]
async fn three_nodes_replicate_over_tls_a_fourth_joins_and_a_foreign_certificate_is_rejected() {
    let cluster = Cluster::new();
    let mut nodes = Vec::new();
    for index in 0..3 {
        nodes
            .push(soon(Node::start(cluster.initial_member(index))).await.expect("the node starts"));
    }
    for node in &nodes {
        soon(node.ready()).await.expect("ready");
    }
    let mut revision = write(&nodes[0]).await;
    for node in &nodes[1..] {
        let next = write(node).await;
        assert_eq!(next, revision + 1);
        revision = next;
    }
    cluster.assert_accepts_client(&nodes[1]).await;

    let mut joining = cluster.config("n3");
    joining.join = nodes.iter().map(|node| node.client_addr().to_string()).collect();
    let joined = soon(Node::start(joining)).await.expect("the node starts");
    soon(joined.ready()).await.expect("ready");
    assert_eq!(write(&joined).await, revision + 1);
    cluster.assert_accepts_client(&joined).await;

    assert_rejects_foreign_certificate(&cluster, nodes[0].peer_addr()).await;
    eventually("the rejected connection is counted", async || refused(&nodes[0], "tls")).await;
    joined.shutdown().await;
    for node in nodes {
        node.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_member_with_the_certificate_of_another_host_is_rejected() {
    let cluster = Cluster::new();
    let config = |index| {
        let mut config = cluster.initial_member(index);
        config.tls.bind_peers = true;
        config
    };
    let mut nodes = Vec::new();
    for index in 0..3 {
        nodes.push(soon(Node::start(config(index))).await.expect("the node starts"));
    }
    for node in &nodes {
        soon(node.ready()).await.expect("ready");
    }
    let revision = write(&nodes[0]).await;
    assert!(!refused(&nodes[0], "other_certificate"));

    soon(nodes.pop().expect("three").shutdown()).await;
    let moved = config(2);
    cluster.authority.issue("n2", &["elsewhere.example"]);
    let elsewhere = soon(Node::start(moved)).await.expect("the node starts");
    eventually("the others refuse it", async || {
        nodes.iter().any(|node| refused(node, "other_certificate"))
    })
    .await;
    assert_eq!(write(&nodes[0]).await, revision + 1, "the other members still accept writes");
    elsewhere.shutdown().await;
    for node in nodes {
        node.shutdown().await;
    }
}

/// Connects to a peer listener with a certificate from another CA, which must be rejected.
async fn assert_rejects_foreign_certificate(cluster: &Cluster, peer: SocketAddr) {
    use chainfire::rpc::transport::{ConnectOptions, connect_store};
    let strangers = Authority::new(Path::new(cluster.directory.path()), "strangers");
    let identity = strangers.issue("stranger", &["127.0.0.1"]);
    let tls = Some(cluster.authority.client_with(identity));
    let options = ConnectOptions { tls, ..ConnectOptions::default() };
    let error = soon(connect_store(&peer.to_string(), &options)).await.expect_err("refused");
    assert!(error.to_string().contains("does not accept our certificate"), "{error}");
}
