//! Deprecated names of configuration methods, kept for compatibility.

use std::net::SocketAddr;

use super::{InitialCluster, NodeConfig};

#[doc(hidden)]
impl NodeConfig {
    #[deprecated = "use `initial_members`"]
    pub fn founders(&self, bound_peer: SocketAddr) -> InitialCluster {
        self.initial_members(bound_peer)
    }
}
