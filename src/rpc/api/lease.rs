//! Lease queries and renewals. Grants and revocations are writes.

use serde::{Deserialize, Serialize};

use crate::rpc::sizes::{PART_BYTES, WireSize};
use crate::types::{LeaseId, LeaseStatus};

/// A lease request. Add variants only at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LeaseRequest {
    /// Renew leases. Many renewals share one log entry. As in etcd, any user may renew any lease,
    /// because that changes no key.
    KeepAlive {
        /// The leases.
        ids: Vec<LeaseId>,
    },
    /// Return the remaining TTL of a lease.
    TimeToLive {
        /// The lease.
        id: LeaseId,
        /// Whether to return the attached keys.
        keys: bool,
    },
    /// List the leases, one page at a time.
    List {
        /// Only leases with a larger ID are returned; 0 for the first page.
        after: LeaseId,
    },
}

/// The response to a [`LeaseRequest`]. Add variants only at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LeaseResponse {
    /// The response to `KeepAlive`: the new TTL of each lease in seconds, in request order. It is 0
    /// if the lease does not exist.
    KeptAlive(Vec<u64>),
    /// The response to `TimeToLive`, or `None` if the lease does not exist.
    TimeToLive(Option<LeaseStatus>),
    /// The response to `List`: the IDs in ascending order, and whether there are more.
    List(Vec<LeaseId>, bool),
}

/// The maximum encoded size of a lease ID.
const LEASE_ID_BYTES: usize = 10;

impl WireSize for LeaseRequest {
    fn wire_bytes(&self) -> usize {
        match self {
            Self::KeepAlive { ids } => ids.len() * LEASE_ID_BYTES,
            Self::TimeToLive { .. } | Self::List { .. } => 0,
        }
    }
}

impl WireSize for LeaseResponse {
    fn wire_bytes(&self) -> usize {
        match self {
            Self::KeptAlive(ttl_seconds) => ttl_seconds.len() * LEASE_ID_BYTES,
            Self::List(ids, _) => ids.len() * LEASE_ID_BYTES,
            Self::TimeToLive(status) => {
                let keys = status.iter().flat_map(|status| &status.keys);
                // `PART_BYTES` allows for the encoding overhead of each key.
                keys.map(|key| key.len() + PART_BYTES).sum()
            }
        }
    }
}
