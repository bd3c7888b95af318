//! What clients of etcd are told by a node that does not lead. They do not retry, and they expect that a
//! member shows what it said.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};

use chainfire::types::access::{KeyLimits, ROOT};

use crate::cluster::harness::{Cluster, free_address, root_credentials};

/// Puts before the leader dies, and as many after it.
const PUTS: usize = 100;

/// Somebody who has logged in at one node.
struct Client {
    address: SocketAddr,
    token: String,
}

impl Client {
    /// Logs in as root.
    fn of(address: SocketAddr) -> Self {
        let root = root_credentials();
        let response = log_in(address, &root.access_key_id, root.secret_access_key.expose());
        assert!(response.starts_with("HTTP/1.1 200 "), "{response}");
        let token = response.split_once(r#""token":""#).expect("a token").1;
        Self { address, token: token.split_once('"').expect("its end").0.to_owned() }
    }

    /// Posts JSON, and returns the whole response.
    fn ask(&self, path: &str, json: &str) -> String {
        let Self { address, token } = self;
        let mut stream = TcpStream::connect(address).expect("the listener is there");
        let length = json.len();
        let head = format!("POST {path} HTTP/1.1\r\nHost: test\r\nConnection: close\r\n");
        write!(stream, "{head}Authorization: {token}\r\nContent-Length: {length}\r\n\r\n{json}")
            .expect("it reads");
        let mut response = String::new();
        stream.read_to_string(&mut response).expect("an answer");
        response
    }

    /// Posts JSON, and returns the body of a response that is no error.
    fn post(&self, path: &str, json: &str) -> String {
        let response = self.ask(path, json);
        assert!(response.starts_with("HTTP/1.1 200 "), "{path}: {response}");
        response.split_once("\r\n\r\n").expect("a body").1.to_owned()
    }

    fn put(&self) -> String {
        self.post("/v3/kv/put", r#"{"key":"aw==","value":"dg=="}"#)
    }
}

/// Asks for a token, and returns the whole response.
fn log_in(address: SocketAddr, name: &str, password: &str) -> String {
    let nobody = Client { address, token: String::new() };
    let json = format!(r#"{{"name":"{name}","password":"{password}"}}"#);
    nobody.ask("/v3/auth/authenticate", &json)
}

/// A cluster with its leader, and a client of another node.
async fn cluster() -> (Cluster, usize, Client) {
    let mut cluster = Cluster::new(3);
    for node in &mut cluster.nodes {
        node.etcd = Some(free_address());
    }
    cluster.start_all();
    let leader = cluster.leader().await;
    let client = Client::of(cluster.nodes[(leader + 1) % 3].etcd.expect("it was given one"));
    (cluster, leader, client)
}

#[tokio::test(flavor = "multi_thread")]
async fn no_put_of_an_etcd_client_fails_or_is_applied_twice_when_the_leader_dies() {
    let (mut cluster, leader, client) = cluster().await;
    (0..PUTS).for_each(|_| drop(client.put()));
    cluster.nodes[leader].kill();
    (0..PUTS).for_each(|_| drop(client.put()));

    let pair = client.post("/v3/kv/range", r#"{"key":"aw=="}"#);
    let version = format!(r#""version":"{}""#, 2 * PUTS);
    assert!(pair.contains(&version), "each put is applied once: {pair}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_forwards_a_put_shows_it_once_it_has_answered() {
    let (_cluster, _, client) = cluster().await;
    for version in 1..=PUTS {
        client.put();
        let pair = client.post("/v3/kv/range", r#"{"key":"aw==","serializable":true}"#);
        assert!(pair.contains(&format!(r#""version":"{version}""#)), "put {version}: {pair}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_forwards_a_compaction_knows_of_it_once_it_has_answered() {
    let (_cluster, _, client) = cluster().await;
    for _ in 0..PUTS {
        let put = client.put();
        let revision = put.split_once(r#""revision":""#).expect("a revision").1;
        let revision: u64 = revision.split_once('"').expect("its end").0.parse().expect("a number");
        client.post("/v3/kv/compaction", &format!(r#"{{"revision":{revision}}}"#));
        let before = revision - 1;
        let old = format!(r#"{{"key":"aw==","serializable":true,"revision":{before}}}"#);
        let old = client.ask("/v3/kv/range", &old);
        assert!(old.contains("has been compacted"), "it was compacted: {old}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn nobody_logs_in_with_a_key_that_has_ended() {
    let (cluster, leader, _) = cluster().await;
    let address = cluster.nodes[leader].etcd.expect("it was given one");
    let ended = KeyLimits { ends_seconds: 1, ..KeyLimits::default() };
    let client = cluster.client_of(leader);
    let key = client.access().create_key(ROOT).limits(ended).await.expect("it is made");

    let response = log_in(address, &key.access_key_id, &key.secret_access_key);
    assert!(response.starts_with("HTTP/1.1 400 "), "{response}");
    assert!(response.contains("invalid user ID or password"), "{response}");
}
