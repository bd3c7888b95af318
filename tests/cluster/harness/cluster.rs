//! A cluster of node processes.

use std::path::Path;

use chainfire::client::{Client, ClientBuilder, Error};
use chainfire::testing::patient;
use chainfire::types::NodeStatus;
use chainfire::wait::{WAIT_MAX, eventually};
use tempfile::TempDir;

use super::{Node, root_credentials};

/// Nodes and their directories. Dropping it kills the nodes and removes the directories.
pub struct Cluster {
    pub nodes: Vec<Node>,
    // Declared after the nodes, so that the directory outlives the processes that write to it.
    directory: TempDir,
}

impl Cluster {
    /// Starts `count` nodes as one cluster and waits until all of them serve.
    pub fn start(count: usize) -> Self {
        let mut cluster = Self::new(count);
        cluster.start_all();
        cluster
    }

    /// Creates `count` nodes with the same initial member list, without starting them.
    pub fn new(count: usize) -> Self {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let mut nodes: Vec<Node> =
            (1..=count).map(|n| Node::new(&format!("n{n}"), directory.path())).collect();
        let pairs: Vec<String> =
            nodes.iter().map(|node| format!("{}={}", node.name, node.peer)).collect();
        for node in &mut nodes {
            node.set_initial_cluster(&pairs.join(","));
        }
        Self { nodes, directory }
    }

    /// Calls [`Node::use_default_timers`] for every node.
    pub fn with_default_timers(mut self) -> Self {
        self.nodes.iter_mut().for_each(Node::use_default_timers);
        self
    }

    /// Starts every node and waits until all of them serve.
    pub fn start_all(&mut self) {
        for node in &mut self.nodes {
            node.start();
        }
        for node in &self.nodes {
            node.wait_ready();
        }
    }

    /// Bootstraps a single-node cluster and waits until it serves.
    pub fn single_node() -> Self {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let mut node = Node::new("n1", directory.path());
        node.set_initial_cluster(&format!("n1={}", node.peer));
        let mut cluster = Self { nodes: vec![node], directory };
        cluster.start_all();
        cluster
    }

    /// Wraps nodes that were created separately.
    pub fn of(nodes: Vec<Node>) -> Self {
        Self { nodes, directory: tempfile::tempdir().expect("a temporary directory") }
    }

    /// Adds a node that will join through the existing nodes, without starting it. Returns its
    /// index.
    pub fn add_joining(&mut self, name: &str) -> usize {
        let mut node = Node::new(name, self.directory.path());
        node.set_join(&self.endpoints());
        self.nodes.push(node);
        self.nodes.len() - 1
    }

    /// Joins a new node and waits until it serves. Returns its index.
    pub fn join(&mut self, name: &str) -> usize {
        let index = self.add_joining(name);
        self.nodes[index].start();
        self.nodes[index].wait_ready();
        index
    }

    /// The cluster's temporary directory. Tests may put their own files there.
    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// The client addresses of all nodes, as `--endpoints` takes them.
    pub fn endpoints(&self) -> String {
        let addresses: Vec<String> =
            self.nodes.iter().map(|node| node.client.to_string()).collect();
        addresses.join(",")
    }

    /// A client of the whole cluster. It resends no request for being slow, because a rejection after
    /// a timed-out attempt would leave the outcome unknown.
    pub fn client(&self) -> Client {
        patient(builder(&self.nodes)).build().expect("the addresses are valid")
    }

    /// A client of the whole cluster that leaves a silent node as soon as a user's client would.
    pub fn failover_client(&self) -> Client {
        builder(&self.nodes).timeout(WAIT_MAX).build().expect("the addresses are valid")
    }

    /// A client that uses only the node at `index` and does not follow the leader.
    pub fn client_of(&self, index: usize) -> Client {
        let builder = patient(builder(&self.nodes[index..=index]));
        builder.follow_leader(false).build().expect("the address is valid")
    }

    /// Returns the status of the node at `index`, or `None` if it is down or paused, or refuses. A slow
    /// node is waited for.
    pub async fn status_of(&self, index: usize) -> Option<NodeStatus> {
        let node = &self.nodes[index];
        if !node.is_running() || node.is_paused() {
            return None;
        }
        // Unlike `status`, this makes a single attempt.
        let (_, status) = self.client_of(index).cluster().status_of_each().await.remove(0);
        status.ok()
    }

    /// Waits for a leader that a majority of the nodes agrees on, and returns its index.
    pub async fn leader(&self) -> usize {
        eventually("a leader that a majority agrees on", async || self.agreed_leader().await).await
    }

    /// Returns the index of the node with this process ID.
    pub fn index_of(&self, pid: u32) -> usize {
        let runs_as = |node: &Node| node.is_running() && node.pid() == pid;
        self.nodes.iter().position(runs_as).expect("a node of this cluster")
    }

    async fn agreed_leader(&self) -> Option<usize> {
        let mut votes = vec![0; self.nodes.len()];
        let mut index_by_id = std::collections::HashMap::new();
        let mut reported_leaders = Vec::new();
        for index in 0..self.nodes.len() {
            if let Some(status) = self.status_of(index).await {
                index_by_id.insert(status.node_id, index);
                reported_leaders.extend(status.leader_id);
            }
        }
        for leader_id in reported_leaders {
            votes[*index_by_id.get(&leader_id)?] += 1;
        }
        votes.iter().position(|votes| votes * 2 > self.nodes.len())
    }

    /// Waits until all nodes report the same applied index and revision.
    pub async fn wait_converged(&self) {
        eventually("all nodes have the same applied index", async || {
            let mut applied = Vec::new();
            for index in 0..self.nodes.len() {
                let status = self.status_of(index).await?;
                applied.push((status.applied_index, status.revision));
            }
            applied.windows(2).all(|pair| pair[0] == pair[1]).then_some(())
        })
        .await;
    }
}

fn builder(nodes: &[Node]) -> ClientBuilder {
    let endpoints = nodes.iter().map(|node| node.client.to_string());
    Client::builder().endpoints(endpoints).credentials(&root_credentials())
}

/// Reads all key-value pairs at one revision.
pub async fn dump(client: &Client) -> Result<Vec<chainfire::types::KeyValue>, Error> {
    let mut pages = client.prefix("").pages();
    let mut pairs = Vec::new();
    while let Some(page) = pages.next().await? {
        pairs.extend(page.kvs);
    }
    Ok(pairs)
}
