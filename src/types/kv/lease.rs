//! Leases, whose attached keys are deleted unless a client keeps renewing them.

use serde::{Deserialize, Serialize};

use crate::types::Principal;

/// A lease ID, chosen by the client or the cluster. Generated IDs are positive; 0 means no lease.
pub type LeaseId = i64;

/// Derives a lease ID from a random number, for a grant that specifies none. There are 2^63 IDs, so
/// collisions are negligible.
pub fn drawn_lease_id(random: u64) -> LeaseId {
    (random >> 1).max(1).cast_signed()
}

/// The replicated record of a lease. Fields are only ever appended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lease {
    /// The principal that requested it.
    pub owner: Principal,
    /// Its TTL, in milliseconds of replicated time.
    pub ttl_ms: u64,
    /// The replicated time at which it may expire, in milliseconds.
    pub deadline_ms: u64,
}

impl Lease {
    /// Returns the deadline after a renewal at `now_ms`. A renewal never moves the deadline back.
    pub fn renewed_until(&self, now_ms: u64) -> u64 {
        now_ms.saturating_add(self.ttl_ms).max(self.deadline_ms)
    }

    /// Returns the seconds until it may expire. They are rounded down, because a holder may rely on
    /// them.
    #[cfg(feature = "server")]
    pub(crate) fn seconds_left(&self, now_ms: u64) -> u64 {
        self.deadline_ms.saturating_sub(now_ms) / 1_000
    }
}

/// A request to grant a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GrantLeaseRequest {
    /// The lease ID. If the caller specified none, the node that received the request generates it.
    pub id: LeaseId,
    /// The minimum TTL, in seconds.
    pub ttl_seconds: i64,
}

/// The response to a lease grant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GrantLeaseResponse {
    /// The store's revision.
    pub revision: u64,
    /// The lease ID.
    pub id: LeaseId,
    /// The time to live that was granted, in seconds.
    pub ttl_seconds: u64,
}

/// The response to a renewal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RenewLeasesResponse {
    /// The store's revision.
    pub revision: u64,
    /// The new TTL of each lease in seconds, in the order of the request. It is 0 if the lease does
    /// not exist.
    pub ttl_seconds: Vec<u64>,
}

/// The remaining TTL and attached keys of a lease.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaseStatus {
    /// The lease ID.
    pub id: LeaseId,
    /// The time to live that was granted, in seconds.
    pub granted_ttl_seconds: u64,
    /// Whole seconds until it may expire.
    pub ttl_seconds: u64,
    /// The attached keys that the caller may read, if requested.
    pub keys: Vec<bytes::Bytes>,
    /// Whether the list of keys was truncated to fit the response.
    pub more_keys: bool,
}
