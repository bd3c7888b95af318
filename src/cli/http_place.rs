//! Where a browser finds a node.

use clap::Args;

/// The HTTP address of a node.
#[derive(Clone, Debug, Args)]
pub(super) struct HttpPlace {
    /// The node's HTTP address, as it appears in the URL
    #[arg(
        long,
        env = "CHAINFIRE_HTTP_ENDPOINT",
        value_name = "HOST:PORT",
        default_value = "127.0.0.1:4603"
    )]
    pub(super) http_endpoint: String,
    /// Use https:// in the URL
    #[arg(long)]
    https: bool,
}

impl HttpPlace {
    /// Returns the link to a target, which begins with a slash.
    pub(super) fn link(&self, target: &str) -> String {
        let scheme = if self.https { "https" } else { "http" };
        format!("{scheme}://{}{target}", self.http_endpoint)
    }
}
