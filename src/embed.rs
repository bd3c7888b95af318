//! Connects a client to a node in the same process.

use crate::client::{Client, ClientBuilder, Error};
use crate::node::Node;

impl Node {
    /// Connects a client to this node as the user root. The access key is the one in
    /// `root-credentials.toml` in the data directory, or else the one that the cluster was created
    /// with. Wait until the node is [`ready`](Self::ready) first.
    ///
    /// # Errors
    /// Fails if the node cannot be reached, or if that access key no longer works because it was
    /// removed or the master key was rotated. In that case, pass other credentials to
    /// [`client_builder`](Self::client_builder).
    pub async fn client(&self) -> Result<Client, Error> {
        self.client_builder().connect().await
    }

    /// Returns a builder with the endpoint, credentials and TLS settings of [`client`](Self::client).
    pub fn client_builder(&self) -> ClientBuilder {
        let mut builder = Client::builder().endpoints([&self.endpoints.advertised_client]);
        if let Some(root) = &self.endpoints.root {
            builder = builder.credentials(root);
        }
        if let Some(tls) = &self.endpoints.client_tls {
            builder = builder.tls(tls.clone());
        }
        builder
    }
}
