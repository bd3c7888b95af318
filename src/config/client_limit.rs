//! A lasting rate limit for one user or address.

use serde::{Deserialize, Deserializer, Serialize};

use crate::types::load::validate_client;

/// One table of `[[client_limits]]`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ClientLimit {
    /// A user name or an IP address.
    #[serde(deserialize_with = "client")]
    pub client: String,
    /// 0 means unlimited.
    #[serde(default)]
    pub requests_per_second: u64,
    /// Counts requests and responses. 0 means unlimited.
    #[serde(default)]
    pub bytes_per_second: u64,
}

fn client<'de, D: Deserializer<'de>>(deserializer: D) -> Result<String, D::Error> {
    let client = String::deserialize(deserializer)?;
    validate_client(&client).map_err(serde::de::Error::custom)?;
    Ok(client)
}
