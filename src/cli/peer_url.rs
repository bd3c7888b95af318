//! etcd's rules for peer URLs, which `chainfire etcd` and `snapshot restore` share.

use std::net::ToSocketAddrs as _;

use crate::types::etcd_records::{address_of, normalized};

/// etcd's default `--initial-cluster-token`, which is treated as no token.
pub(super) const DEFAULT_TOKEN: &str = "etcd-cluster";

#[derive(Debug, thiserror::Error)]
#[error("{url:?} is not SCHEME://HOST:PORT, with http, https, unix or unixs")]
pub(super) struct InvalidUrl {
    url: String,
}

/// Returns the address at which a URL is reached.
pub(super) fn address(url: &str) -> Result<String, InvalidUrl> {
    address_of(&normalized(url)).ok_or_else(|| InvalidUrl { url: url.to_owned() })
}

/// Whether `listed` is one of the `advertised` addresses, as written or after resolving both.
pub(super) fn is_among(listed: &str, advertised: &[String]) -> bool {
    if advertised.iter().any(|it| it == listed) {
        return true;
    }
    let resolve = |it: &str| it.to_socket_addrs().into_iter().flatten();
    let listed: Vec<_> = resolve(listed).collect();
    advertised.iter().flat_map(|it| resolve(it)).any(|it| listed.contains(&it))
}
