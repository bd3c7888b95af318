//! The addresses of listeners that can be disabled.

use std::fmt;
use std::net::{Ipv4Addr, SocketAddr};
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// The default etcd client port.
pub const ETCD_PORT: u16 = 2379;
/// The default port of the dedicated listener for metrics and probes.
pub const METRICS_PORT: u16 = 4604;

/// The listen address of the etcd API: `HOST:PORT`, `auto` or `off`.
pub type ListenEtcd = OptionalListener<ETCD_PORT>;
/// The dedicated listen address for metrics and probes: `HOST:PORT`, `auto` or `off`.
pub type ListenMetrics = OptionalListener<METRICS_PORT>;

/// The address of an optional listener: `HOST:PORT`, `auto` or `off`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum OptionalListener<const PORT: u16> {
    /// `auto`: listen on the loopback address at `PORT`, or not at all if the port is in use.
    #[default]
    Auto,
    /// Listen on exactly this address.
    At(SocketAddr),
    /// `off`: the listener is disabled.
    Off,
}

impl<const PORT: u16> OptionalListener<PORT> {
    /// Returns the address to bind, if any.
    pub fn address(self) -> Option<SocketAddr> {
        match self {
            Self::Auto => Some((Ipv4Addr::LOCALHOST, PORT).into()),
            Self::At(address) => Some(address),
            Self::Off => None,
        }
    }
}

/// An error from parsing a listen address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("give an address such as 127.0.0.1:{port}, or auto, or off")]
pub struct OptionalListenerError {
    /// The listener's default port.
    port: u16,
}

impl<const PORT: u16> FromStr for OptionalListener<PORT> {
    type Err = OptionalListenerError;

    fn from_str(text: &str) -> Result<Self, OptionalListenerError> {
        match crate::input::address(text).to_lowercase().as_str() {
            "auto" => Ok(Self::Auto),
            "off" => Ok(Self::Off),
            address => {
                address.parse().map(Self::At).map_err(|_| OptionalListenerError { port: PORT })
            }
        }
    }
}

impl<const PORT: u16> TryFrom<String> for OptionalListener<PORT> {
    type Error = OptionalListenerError;

    fn try_from(text: String) -> Result<Self, OptionalListenerError> {
        text.parse()
    }
}

impl<const PORT: u16> From<OptionalListener<PORT>> for String {
    fn from(listen: OptionalListener<PORT>) -> Self {
        listen.to_string()
    }
}

impl<const PORT: u16> fmt::Display for OptionalListener<PORT> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Auto => f.write_str("auto"),
            Self::At(address) => address.fmt(f),
            Self::Off => f.write_str("off"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_round_trips_through_text() {
        for text in ["auto", "off", "127.0.0.1:7", "[::1]:2379"] {
            assert_eq!(
                text.parse::<ListenEtcd>().map(|listen| listen.to_string()),
                Ok(text.into())
            );
        }
        let error = "localhost".parse::<ListenMetrics>().expect_err("no address");
        assert_eq!(error.to_string(), "give an address such as 127.0.0.1:4604, or auto, or off");
    }
}
