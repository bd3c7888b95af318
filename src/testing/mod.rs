//! An in-process cluster of real nodes, for tests.
//!
//! ```
//! # #[tokio::main]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let cluster = chainfire::testing::Cluster::start(3).await?;
//! let client = cluster.client().await?;
//! client.put("key", "value").await?;
//! # cluster.shutdown().await;
//! # Ok(())
//! # }
//! ```

use std::io;

use futures_util::future::{OptionFuture, join_all};
use tempfile::TempDir;

use crate::auth::cluster_key::CLUSTER_KEY_FILE;
use crate::client::{self, Client, ClientBuilder};
use crate::config::NodeConfig;
use crate::node::{ExitReason, Node, StartError};
use crate::ports::free_address;
use crate::wait::WAIT_MAX;

/// Why a test cluster or one of its nodes did not start.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ClusterError {
    /// The temporary directory could not be created.
    #[error("cannot create a temporary directory: {0}")]
    Directory(#[from] io::Error),
    /// A node did not start.
    #[error(transparent)]
    Start(#[from] StartError),
    /// A node stopped before it was ready.
    #[error(transparent)]
    Failed(#[from] ExitReason),
}

/// A test cluster of voters on free loopback ports, with authentication enabled and its data in a
/// temporary directory. Its nodes have the long timeouts of [`NodeConfig::for_test`].
///
/// Dropping it stops the nodes in the background and removes the directory. Use
/// [`shutdown`](Self::shutdown) for a graceful shutdown.
pub struct Cluster {
    members: Vec<Member>,
    directory: TempDir,
}

struct Member {
    config: NodeConfig,
    node: Option<Node>,
}

impl Cluster {
    /// Starts `nodes` nodes and waits until all are ready. The first bootstraps the cluster, and the
    /// others join it.
    pub async fn start(nodes: usize) -> Result<Self, ClusterError> {
        Self::start_with(nodes, |_, _| {}).await
    }

    /// As [`start`](Self::start); `configure` may change the configuration of each node, by its index.
    pub async fn start_with(
        nodes: usize,
        mut configure: impl FnMut(usize, &mut NodeConfig),
    ) -> Result<Self, ClusterError> {
        let mut cluster = Self { members: Vec::new(), directory: tempfile::tempdir()? };
        for index in 0..nodes {
            let name = format!("n{index}");
            let mut config = NodeConfig::for_test(cluster.directory.path().join(&name));
            config.name = name;
            config.listen_client = free_address();
            config.listen_peer = free_address();
            config.listen_http = free_address();
            if let Some(Member { config: first, .. }) = cluster.members.first() {
                config.join = vec![first.listen_client.to_string()];
                if !first.auth.insecure_no_auth {
                    config.auth.cluster_key = Some(first.data_dir.join(CLUSTER_KEY_FILE));
                }
            }
            configure(index, &mut config);
            let starting = async {
                let node = Node::start(config.clone()).await?;
                node.ready().await?;
                Ok::<_, ClusterError>(node)
            };
            // A join could never finish if the first node has failed.
            let first_failed = OptionFuture::from(cluster.node(0).map(Node::failed));
            let node = tokio::select! {
                node = starting => node?,
                Some(reason) = first_failed => return Err(ClusterError::Failed(reason)),
            };
            node.endpoints.keep_ports(&mut config);
            cluster.members.push(Member { config, node: Some(node) });
        }
        Ok(cluster)
    }

    /// Connects a client to all nodes, as the user root. Its requests time out after two minutes.
    pub async fn client(&self) -> Result<Client, client::Error> {
        let running = self.members.iter().find_map(|member| member.node.as_ref());
        let endpoints = self.members.iter().map(|member| member.config.listen_client.to_string());
        let builder = running.map_or_else(Client::builder, Node::client_builder);
        patient(builder).endpoints(endpoints).connect().await
    }

    /// Returns a node, or `None` if it is stopped or `index` is out of range.
    pub fn node(&self, index: usize) -> Option<&Node> {
        self.members.get(index)?.node.as_ref()
    }

    /// Stops a node if it is running, and keeps its data.
    ///
    /// # Panics
    /// If `index` is out of range.
    pub async fn stop(&mut self, index: usize) {
        if let Some(node) = self.members[index].node.take() {
            node.shutdown().await;
        }
    }

    /// Restarts a running or stopped node at the same addresses. Does not wait until the node is
    /// ready, because that requires a quorum.
    ///
    /// # Panics
    /// If `index` is out of range.
    pub async fn restart(&mut self, index: usize) -> Result<(), ClusterError> {
        self.stop(index).await;
        let Member { config, node } = &mut self.members[index];
        let started = node.insert(Node::start(config.clone()).await?);
        started.endpoints.keep_ports(config);
        Ok(())
    }

    /// Stops all nodes and removes their data.
    pub async fn shutdown(self) {
        join_all(self.members.into_iter().filter_map(|member| member.node).map(Node::shutdown))
            .await;
    }
}

/// Makes a client wait as long as a test does, and resend no request for being slow.
#[doc(hidden)]
pub fn patient(builder: ClientBuilder) -> ClientBuilder {
    builder.timeout(WAIT_MAX).attempt_timeout(WAIT_MAX).connect_timeout(WAIT_MAX)
}

#[cfg(test)]
mod tests;
