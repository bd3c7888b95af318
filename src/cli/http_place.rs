//! Where a browser finds a node.

use std::net::{IpAddr, SocketAddr};

use clap::Args;

use crate::input;

/// The HTTP address of a node with the default settings.
const DEFAULT: &str = "127.0.0.1:4603";

/// The HTTP address of a node.
#[derive(Clone, Debug, Args)]
pub(super) struct HttpPlace {
    /// The node's HTTP address, as it appears in the URL [default: 'ui' asks the node; 'presign'
    /// uses 127.0.0.1:4603]
    #[arg(long, env = "CHAINFIRE_HTTP_ENDPOINT", value_name = "HOST:PORT")]
    http_endpoint: Option<String>,
    /// Use https:// in the URL
    #[arg(long)]
    https: bool,
}

impl HttpPlace {
    /// Returns whether the user has named an address.
    pub(super) fn is_given(&self) -> bool {
        self.http_endpoint.is_some()
    }

    /// Returns `HOST:PORT`.
    pub(super) fn authority(&self) -> &str {
        let given = self.http_endpoint.as_deref().unwrap_or(DEFAULT);
        self.https_authority().unwrap_or(input::address(given)).trim_end_matches('/')
    }

    /// Returns `HOST:PORT` if the address was given as an `https` URL.
    fn https_authority(&self) -> Option<&str> {
        input::without_scheme(self.http_endpoint.as_deref()?, "https://")
    }

    /// Returns the link to a target, which begins with a slash.
    pub(super) fn link(&self, target: &str) -> String {
        self.secured(format!("http://{}{target}", self.authority()))
    }

    /// Returns a link with `https` if the user has asked for that.
    pub(super) fn secured(&self, link: String) -> String {
        match link.strip_prefix("http://") {
            Some(rest) if self.https || self.https_authority().is_some() => {
                format!("https://{rest}")
            }
            _ => link,
        }
    }
}

/// Returns where whoever reaches a node at `endpoint` finds the `origin` that it reports; none when only
/// the node's own machine does.
pub(super) fn reached_through(origin: &str, endpoint: &str) -> Option<String> {
    let (scheme, address) = origin.split_once("://")?;
    let (host, _) = endpoint.rsplit_once(':')?;
    let ip = host.trim_matches(['[', ']']).parse::<IpAddr>();
    let is_here = ip.map_or(host == "localhost", |ip| ip.is_loopback());
    match address.parse::<SocketAddr>() {
        Ok(bound) if bound.ip().is_unspecified() => {
            Some(format!("{scheme}://{host}:{}", bound.port()))
        }
        Ok(bound) if bound.ip().is_loopback() && !is_here => None,
        _ => Some(origin.to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endpoint_may_be_a_url() {
        for (given, https, link) in [
            ("h:1", false, "http://h:1/ui/"),
            ("h:1/", false, "http://h:1/ui/"),
            ("http://h:1", false, "http://h:1/ui/"),
            ("http://h:1/", true, "https://h:1/ui/"),
            ("https://h:1/", false, "https://h:1/ui/"),
        ] {
            let place = HttpPlace { http_endpoint: Some(given.to_owned()), https };
            assert_eq!(place.authority(), "h:1");
            assert_eq!(place.link("/ui/"), link);
        }
    }

    #[test]
    fn a_reported_address_is_seen_from_the_client() {
        for (origin, endpoint, expected) in [
            ("http://127.0.0.1:4613", "localhost:4611", Some("http://127.0.0.1:4613")),
            ("http://127.0.0.1:4603", "10.0.0.1:4601", None),
            ("http://0.0.0.0:4603", "10.0.0.1:4601", Some("http://10.0.0.1:4603")),
            ("https://[::]:4603", "[fd00::1]:4601", Some("https://[fd00::1]:4603")),
            ("https://n1:443", "10.0.0.1:4601", Some("https://n1:443")),
        ] {
            assert_eq!(reached_through(origin, endpoint).as_deref(), expected);
        }
    }
}
