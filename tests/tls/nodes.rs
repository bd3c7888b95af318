//! Nodes in this process.

use std::path::{Path, PathBuf};

use chainfire::auth::Credentials;
use chainfire::auth::credentials::ROOT_CREDENTIALS_FILE;
use chainfire::client::{Client, ClientBuilder};
use chainfire::config::{NodeConfig, TlsConfig};
use chainfire::node::Node;
use chainfire::testing::patient;
use chainfire::wait::{eventually, soon};

/// A configuration with these certificates.
pub fn config(data_dir: &Path, tls: TlsConfig) -> NodeConfig {
    NodeConfig { tls, ..NodeConfig::for_test(data_dir) }
}

/// A single-node cluster.
pub struct SingleNode {
    pub node: Node,
    credentials: PathBuf,
    _directory: tempfile::TempDir,
}

impl SingleNode {
    /// Starts a node without authentication.
    pub async fn start(tls: TlsConfig) -> Self {
        Self::start_with(tls, |config| config.auth.insecure_no_auth = true).await
    }

    /// Starts a node that verifies signatures.
    pub async fn signed(tls: TlsConfig) -> Self {
        Self::start_with(tls, |_| {}).await
    }

    /// Starts a node with a configuration that `edit` has modified.
    pub async fn start_with(tls: TlsConfig, edit: impl FnOnce(&mut NodeConfig)) -> Self {
        let directory = tempfile::tempdir().expect("a directory");
        let data_dir = directory.path().join("data");
        let mut config = config(&data_dir, tls);
        edit(&mut config);
        let node = soon(Node::start(config)).await.expect("the node starts");
        soon(node.ready()).await.expect("ready");
        Self { node, credentials: data_dir.join(ROOT_CREDENTIALS_FILE), _directory: directory }
    }

    /// Returns the audit log of refusals.
    pub fn refusals(&self) -> String {
        let path = self.credentials.with_file_name("audit-refused.log");
        std::fs::read_to_string(path).unwrap_or_default()
    }

    /// Returns a client of the node, without TLS.
    pub fn client(&self) -> ClientBuilder {
        self.client_at(&self.node.client_addr().to_string())
    }

    /// Like `client`, with another name for the node's address.
    pub fn client_at(&self, address: &str) -> ClientBuilder {
        patient(Client::builder()).endpoints([address])
    }

    /// Returns the root credentials of a node that verifies signatures.
    pub fn credentials(&self) -> Credentials {
        Credentials::load(&self.credentials).expect("the node created the credentials")
    }

    /// Waits until the node's metrics contain `line`.
    pub async fn wait_for_metric(&self, line: &str) {
        eventually(line, async || self.node.metrics().render().lines().any(|found| found == line))
            .await;
    }

    /// Waits until `listener` has refused exactly one connection for `reason`.
    pub async fn wait_for_refusal(&self, listener: &str, reason: &str) {
        let labels = format!("listener=\"{listener}\",reason=\"{reason}\"");
        self.wait_for_metric(&format!("chainfire_refused_connections_total{{{labels}}} 1")).await;
    }
}
