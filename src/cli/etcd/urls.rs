//! The URLs in etcd's flags.

use std::net::{Ipv4Addr, SocketAddr};

use http::Uri;

use super::FlagError;
use super::sources::Given;
use crate::config::ListenUrl;

/// `http://HOST:PORT` or `https://HOST:PORT`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Url {
    /// `HOST:PORT`.
    pub(super) authority: String,
    pub(super) has_tls: bool,
}

impl Url {
    pub(super) fn parse(flag: &str, text: &str) -> Result<Self, FlagError> {
        let parsed = text.parse::<Uri>().ok().filter(|uri| uri.path() == "/").and_then(|uri| {
            let scheme = uri.scheme_str().filter(|it| matches!(*it, "http" | "https"))?;
            let authority = format!("{}:{}", uri.host()?, uri.port_u16()?);
            Some(Self { authority, has_tls: scheme == "https" })
        });
        let reason = || format!("{text:?} is not http://HOST:PORT or https://HOST:PORT");
        parsed.ok_or_else(|| FlagError::invalid(flag, reason()))
    }
}

/// Returns the URLs of a flag.
pub(super) fn urls(given: &Given, flag: &str) -> Result<Vec<Url>, FlagError> {
    given.list(flag).into_iter().map(|text| Url::parse(flag, text)).collect()
}

/// Returns the listeners of a flag, each once. Without the flag there is one on loopback at
/// `default_port`, if that is given.
pub(super) fn listeners(
    given: &Given,
    flag: &str,
    default_port: Option<u16>,
) -> Result<Vec<ListenUrl>, FlagError> {
    let mut listeners = Vec::new();
    for Url { authority, has_tls } in urls(given, flag)? {
        let address = authority.replace("localhost:", "127.0.0.1:").parse::<SocketAddr>();
        let reason = || format!("cannot listen on {authority}; give an IP address or localhost");
        let listener = ListenUrl {
            address: address.map_err(|_| FlagError::invalid(flag, reason()))?,
            has_tls,
        };
        if !listeners.contains(&listener) {
            listeners.push(listener);
        }
    }
    if let Some(port) = default_port.filter(|_| listeners.is_empty()) {
        listeners.push(ListenUrl { address: (Ipv4Addr::LOCALHOST, port).into(), has_tls: false });
    }
    Ok(listeners)
}
