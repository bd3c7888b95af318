//! Strangers and greedy users at every door, while others are served.
//!
//! The attackers do as much as they can until the others are done. What is checked is that everybody
//! else is served, and how much the node grows, not how fast it is.

use std::io::Write as _;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use chainfire::auth::SecretKey;
use chainfire::client::Client;
use chainfire::types::access::ROOT;
use chainfire::wait::{WAIT_MAX, eventually};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinSet;

use crate::cluster::harness::{Cluster, free_address, root_credentials};

/// What a node may grow by under attack.
const GROWTH_KIB_MAX: u64 = 128 * 1_024;
/// What others do meanwhile.
const PUTS: u64 = 50;

/// Attackers that go on until this is dropped.
struct Attack {
    over: Arc<AtomicBool>,
    tried: Arc<AtomicU64>,
    tasks: JoinSet<()>,
}

impl Attack {
    fn new() -> Self {
        Self { over: Arc::default(), tried: Arc::default(), tasks: JoinSet::new() }
    }

    /// Has `count` attackers do `once` again and again.
    fn add<Once>(&mut self, count: usize, once: impl Fn() -> Once + Clone + Send + 'static)
    where
        Once: Future<Output = ()> + Send,
    {
        for _ in 0..count {
            let (over, tried, once) = (self.over.clone(), self.tried.clone(), once.clone());
            self.tasks.spawn(async move {
                while !over.load(Ordering::Relaxed) {
                    once().await;
                    tried.fetch_add(1, Ordering::Relaxed);
                    tokio::task::yield_now().await;
                }
            });
        }
    }

    /// Waits until it is under way.
    async fn has_begun(&self) {
        eventually("the attack is under way", async || {
            (self.tried.load(Ordering::Relaxed) > 100).then_some(())
        })
        .await;
    }
}

impl Drop for Attack {
    fn drop(&mut self) {
        self.over.store(true, Ordering::Relaxed);
    }
}

/// Opens a connection and closes it.
async fn open(address: SocketAddr) {
    drop(TcpStream::connect(address).await);
}

/// Begins to say something, and waits until the node has had enough.
async fn begin(address: SocketAddr, said: &'static [u8]) {
    let Ok(mut stream) = TcpStream::connect(address).await else { return };
    if stream.write_all(said).await.is_ok() {
        // Whatever it answers, and however it ends.
        let _ = stream.read(&mut [0; 64]).await;
    }
}

/// Shows a key with the wrong secret.
async fn lie(endpoint: String) {
    let mut wrong = root_credentials();
    wrong.secret_access_key = SecretKey::new("0".repeat(60));
    let liar = Client::builder().endpoints([endpoint]).credentials(&wrong).timeout(WAIT_MAX);
    assert!(liar.connect().await.is_err(), "the secret is wrong");
}

fn memory_kib(pid: u32) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).expect("it runs");
    let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:"));
    let number = line.and_then(|line| line.split_whitespace().next()).expect("a number");
    number.parse().expect("a number")
}

async fn livez(address: SocketAddr) -> Option<()> {
    let mut stream = TcpStream::connect(address).await.ok()?;
    stream.write_all(b"GET /livez HTTP/1.1\r\nHost: x\r\n\r\n").await.ok()?;
    let mut response = [0; 12];
    stream.read_exact(&mut response).await.ok()?;
    (&response == b"HTTP/1.1 200").then_some(())
}

#[tokio::test(flavor = "multi_thread")]
async fn strangers_at_every_door_keep_nobody_out_and_hide_no_change() {
    let mut cluster = Cluster::new(3);
    cluster.nodes.iter_mut().for_each(|node| node.etcd = Some(free_address()));
    cluster.start_all();
    let client = cluster.client();
    client.put("warm", "up").await.expect("put");
    let pids: Vec<u32> = cluster.nodes.iter().map(|node| node.pid()).collect();
    let before: Vec<u64> = pids.iter().map(|pid| memory_kib(*pid)).collect();

    let mut attack = Attack::new();
    for node in &cluster.nodes {
        let (clients, peers, http) = (node.client, node.peer, node.http);
        let etcd = node.etcd.expect("it was set");
        for address in [clients, peers, http, etcd] {
            attack.add(2, move || open(address));
        }
        attack.add(20, move || begin(http, b"GET /livez HTTP/1.1\r\nHost:"));
        attack.add(10, move || {
            begin(http, b"PUT /v1/keys/a HTTP/1.1\r\nContent-Length: 1500000\r\n\r\nx")
        });
        attack.add(20, move || begin(clients, b"\x93CHFIRE\n\x00\x02\x00\xff"));
        attack.add(20, move || begin(peers, b"\x93CHFIRE\n\x00\x02\x00\xff"));
        attack.add(20, move || begin(etcd, b"PRI * HTTP/2.0\r\n"));
        attack.add(1, move || lie(clients.to_string()));
    }
    attack.has_begun().await;

    for number in 0..PUTS {
        client.put(format!("served/{number}"), "v").await.expect("served meanwhile");
    }
    for place in 0..3 {
        let http = cluster.nodes[place].http;
        eventually("the probe is answered", async || livez(http).await).await;
    }
    client.access().add_user("ann").await.expect("an administrator is served");
    eventually("the change is in an audit log", async || {
        let logs = cluster
            .nodes
            .iter()
            .filter_map(|node| std::fs::read_to_string(node.data_dir.join("audit.log")).ok());
        logs.into_iter().any(|log| log.contains("\"user_add\"")).then_some(())
    })
    .await;
    // A member that comes back gets through to the others.
    cluster.nodes[1].restart();
    cluster.wait_converged().await;
    let tried = attack.tried.load(Ordering::Relaxed);
    drop(attack);

    for place in [0, 2] {
        let grown = memory_kib(pids[place]).saturating_sub(before[place]);
        assert!(grown < GROWTH_KIB_MAX, "node {place} grew by {grown} KiB");
    }
    // Shown when the test fails, or is asked for it.
    let _ = writeln!(std::io::stdout(), "{tried} attempts of strangers");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_user_who_takes_all_it_can_leaves_room_for_others() {
    let cluster = Cluster::of_one();
    let root = cluster.client();
    root.access().add_user("greedy").await.expect("added");
    root.access().grant_role("greedy", ROOT).await.expect("granted");
    let key = root.access().create_key("greedy").await.expect("made");
    let mut credentials = root_credentials();
    credentials.access_key_id = key.access_key_id;
    credentials.secret_access_key = SecretKey::new(key.secret_access_key);
    let value = vec![b'v'; 10_000];
    for number in 0..50 {
        root.put(format!("large/{number:02}"), value.clone()).await.expect("put");
    }
    let mut attack = Attack::new();
    for _ in 0..3 {
        let endpoints = cluster.endpoints();
        let greedy = Client::builder().endpoints([endpoints]).credentials(&credentials);
        let greedy = greedy.timeout(WAIT_MAX).build().expect("the address is an address");
        attack.add(20, move || {
            let greedy = greedy.clone();
            async move {
                // Refused or not.
                let _ = greedy.prefix("large/").await;
            }
        });
    }
    attack.has_begun().await;
    for number in 0..PUTS {
        root.put(format!("served/{number}"), "v").await.expect("served meanwhile");
        root.get("large/07").await.expect("served meanwhile");
    }
}
