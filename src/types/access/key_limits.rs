//! Restrictions on an access key: expiry time, source networks and scope.

use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::types::KeyRange;

/// Maximum number of networks of one key. Must be the same on every member.
pub const KEY_NETWORKS_MAX: usize = 16;

/// Restrictions on an access key: expiry, source networks and scope. By default it never expires,
/// is accepted from any address, and has all of its user's permissions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyLimits {
    /// The expiry time in Unix seconds, by the serving node's clock. 0 means no expiry.
    pub ends_seconds: u64,
    /// The allowed source networks. An empty list allows all.
    pub networks: Vec<Network>,
    /// If set, the access key can only read this range. `None` allows all that its user may do.
    pub only_reads: Option<KeyRange>,
    /// Whether it was created for a link or a browser session. A temporary access key must have an
    /// expiry time, does not count towards the limit of two per user, causes no expiry warning, and
    /// is removed after it expires.
    pub is_temporary: bool,
}

impl KeyLimits {
    /// Returns whether the key has no limits.
    pub fn is_none(&self) -> bool {
        *self == Self::default()
    }

    /// Returns whether the access key is fit for administration: neither temporary nor read-only.
    pub fn is_for_administrators(&self) -> bool {
        !self.is_temporary && self.only_reads.is_none()
    }

    /// Returns whether the access key has expired.
    pub fn is_over(&self, now_seconds: u64) -> bool {
        self.ends_seconds != 0 && self.ends_seconds <= now_seconds
    }

    /// Returns whether the key is accepted from `address`. A key that is restricted to networks is
    /// rejected if the address is unknown.
    pub fn is_from(&self, address: Option<IpAddr>) -> bool {
        let within = |address| self.networks.iter().any(|network| network.contains(address));
        self.networks.is_empty() || address.is_some_and(within)
    }
}

/// An IP network in CIDR notation, such as `10.1.0.0/16`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Network {
    address: IpAddr,
    prefix_bits: u8,
}

/// An error from parsing a network.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "invalid network {text:?}; specify a CIDR block such as 10.1.0.0/16 or 2001:db8::/32, or a \
     single address"
)]
pub struct NotANetwork {
    text: String,
}

impl Network {
    /// Returns whether the network contains `address`. An IPv4-mapped IPv6 address is treated as
    /// IPv4.
    pub fn contains(&self, address: IpAddr) -> bool {
        let (own, own_width) = bits(self.address);
        let (other, width) = bits(address.to_canonical());
        let ignored = u32::from(own_width.saturating_sub(self.prefix_bits));
        let shifted = |address: u128| address.checked_shr(ignored).unwrap_or(0);
        own_width == width && shifted(own) == shifted(other)
    }

    /// Returns whether the prefix length fits the address. Check this for untrusted input.
    pub fn is_valid(&self) -> bool {
        self.prefix_bits <= bits(self.address).1
    }
}

/// Returns an address as a number, and its width in bits.
fn bits(address: IpAddr) -> (u128, u8) {
    match address {
        IpAddr::V4(address) => (u128::from(address.to_bits()), 32),
        IpAddr::V6(address) => (address.to_bits(), 128),
    }
}

impl FromStr for Network {
    type Err = NotANetwork;

    fn from_str(text: &str) -> Result<Self, NotANetwork> {
        let (address, prefix) = match text.split_once('/') {
            Some((address, prefix)) => (address, Some(prefix)),
            None => (text, None),
        };
        let parse = || {
            let address: IpAddr = address.parse().ok()?;
            let prefix_bits = match prefix {
                Some(prefix) => prefix.parse().ok()?,
                None => bits(address).1,
            };
            Some(Self { address, prefix_bits }).filter(Self::is_valid)
        };
        parse().ok_or_else(|| NotANetwork { text: text.to_owned() })
    }
}

impl fmt::Display for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.address, self.prefix_bits)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_network_contains_the_addresses_with_its_prefix() {
        for (network, address, contained) in [
            ("10.1.0.0/16", "10.1.255.9", true),
            ("10.1.0.0/16", "10.2.0.0", false),
            ("10.1.0.0/16", "::ffff:10.1.2.3", true),
            ("10.1.2.3", "10.1.2.3", true),
            ("10.1.2.3", "10.1.2.4", false),
            ("0.0.0.0/0", "192.0.2.1", true),
            ("0.0.0.0/0", "::1", false),
            ("::/0", "2001:db8::1", true),
            ("2001:db8::/33", "2001:db8:8000::1", false),
        ] {
            let parsed: Network = network.parse().expect("a network");
            assert_eq!(parsed.contains(address.parse().unwrap()), contained, "{network} {address}");
            assert!(parsed.to_string().starts_with(network), "{parsed}");
        }
        for text in
            ["", "10.1.0.0/33", "10.1.0.0/", "10.1.0.0/-1", "::/129", "example.com", "10.1/16"]
        {
            assert!(text.parse::<Network>().is_err(), "{text}");
        }
    }

    #[test]
    fn a_key_expires_on_time_and_needs_a_known_address_if_it_has_networks() {
        let networks = vec!["10.0.0.0/8".parse().unwrap()];
        let limits = KeyLimits { ends_seconds: 100, networks, ..KeyLimits::default() };
        assert!(!limits.is_over(99) && limits.is_over(100));
        assert!(limits.is_from(Some([10, 1, 2, 3].into())));
        assert!(!limits.is_from(Some([11, 1, 2, 3].into())) && !limits.is_from(None));
        let none = KeyLimits::default();
        assert!(none.is_none() && !none.is_over(u64::MAX) && none.is_from(None));
    }
}
