//! Leases: keys that live only as long as somebody says that they should.

use serde::{Deserialize, Serialize};

use super::Principal;

/// A lease ID, chosen by the client or the cluster. Generated IDs are positive; 0 means no lease.
pub type LeaseId = i64;

/// Names a lease for which nobody chose a name. `random`: a random number. There are 2^63 names, so
/// two leases never get the same one.
pub fn drawn_lease_id(random: u64) -> LeaseId {
    (random >> 1).max(1).cast_signed()
}

/// What the cluster knows of a lease. Fields are only ever appended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lease {
    /// Who asked for it.
    pub owner: Principal,
    /// For how long it lives after each renewal, in replicated milliseconds.
    pub ttl_ms: u64,
    /// The replicated time from which on it may be expired, in milliseconds.
    pub deadline_ms: u64,
}

impl Lease {
    /// Returns until when the lease lives after a renewal at `now_ms`: never shorter than before.
    pub fn renewed_until(&self, now_ms: u64) -> u64 {
        now_ms.saturating_add(self.ttl_ms).max(self.deadline_ms)
    }
}

/// Ask for a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GrantLeaseRequest {
    /// Its name, drawn by the node that took the request when the caller left it open.
    pub id: LeaseId,
    /// For how long it is to live after each renewal, at least, in seconds.
    pub ttl_seconds: i64,
}

/// The response to a [`GrantLeaseRequest`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GrantLeaseResponse {
    /// The store's revision.
    pub revision: u64,
    /// The lease ID.
    pub id: LeaseId,
    /// The time to live that was granted, in seconds.
    pub ttl_seconds: u64,
}

/// The answer to a renewal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RenewLeasesResponse {
    /// The store's revision.
    pub revision: u64,
    /// For how long each lives from now on, in seconds, in the order asked for; 0 means there is
    /// none.
    pub ttl_seconds: Vec<u64>,
}

/// The remaining TTL and attached keys of a lease.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaseStatus {
    /// The lease ID.
    pub id: LeaseId,
    /// The time to live that was granted, in seconds.
    pub granted_ttl_seconds: u64,
    /// Seconds until it may expire.
    pub ttl_seconds: u64,
    /// The attached keys that the caller may read, if requested.
    pub keys: Vec<bytes::Bytes>,
    /// Whether the list of keys was truncated to fit the response.
    pub more_keys: bool,
}
