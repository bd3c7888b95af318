//! What etcd's flags require of TLS connections, besides certificates and a CA.

use std::path::PathBuf;

/// The rules for clients, or those for peers. An empty list allows every name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TlsPolicy {
    /// The allowed TLS 1.2 cipher suites, by IANA name. `None` allows all supported suites.
    pub tls12_suites: Option<Vec<String>>,
    /// Whether HTTP and gRPC are limited to TLS 1.2.
    pub refuses_tls13: bool,
    /// The other end's certificate must have one of these common names.
    pub common_names: Vec<String>,
    /// It must be valid for one of these hosts.
    pub hosts: Vec<String>,
    /// A certificate revocation list, in DER or PEM.
    pub revocation_list: Option<PathBuf>,
}

impl TlsPolicy {
    /// Returns whether only certificates with certain names or hosts are accepted.
    pub fn has_allowed_names(&self) -> bool {
        !self.common_names.is_empty() || !self.hosts.is_empty()
    }
}
