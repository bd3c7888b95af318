//! Signed requests that come through a forwarded port, such as an SSH tunnel or a container's.
//!
//! A browser sends the tunnel's address as `host`, and a page cannot override that. The console
//! therefore signs the node's own address and repeats it in [`SIGNED_HOST`], which replaces `host`
//! during verification.
//!
//! # Invariants
//! - The signature still covers an address of this node, so no other node accepts the request.
//! - The replacement applies only when `host` is `localhost` or an IP address, because a web page
//!   can point its own DNS name at any address.
//! - A node without authentication ignores the header.

use std::net::IpAddr;

use axum::http::uri::Authority;
use axum::http::{HeaderMap, HeaderValue, header};

/// The header with the host that the request is signed for.
const SIGNED_HOST: &str = "x-chainfire-host";

/// Returns the value that replaces the `host` header when the signature is verified.
pub(super) fn signed_host(headers: &HeaderMap) -> Option<&[u8]> {
    headers.get(SIGNED_HOST).filter(|_| literal_host(headers).is_some()).map(HeaderValue::as_bytes)
}

/// Returns the `host` header if it is `localhost` or an IP address, which DNS cannot redirect.
pub(super) fn literal_host(headers: &HeaderMap) -> Option<&str> {
    let text = headers.get(header::HOST)?.to_str().ok()?;
    let authority: Authority = text.parse().ok().filter(|_| !text.contains('@'))?;
    let host = authority.host().trim_matches(['[', ']']);
    (host.eq_ignore_ascii_case("localhost") || host.parse::<IpAddr>().is_ok()).then_some(text)
}
