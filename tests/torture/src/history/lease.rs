//! The recorded history of leases, and of the clock faults that affect their expiry.

use super::{Key, OPEN};

/// The outcome of a renewal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Renewed {
    /// The lease was extended to its full TTL.
    Extended,
    /// The lease no longer exists.
    Gone,
    /// The request timed out. It may have taken effect, or may still do so.
    Unknown,
}

#[derive(Clone, Copy, Debug)]
pub struct Renewal {
    pub call: u64,
    pub returned_at: u64,
    pub outcome: Renewed,
}

/// One lease as its holder observed it. Times are nanoseconds since the run began.
#[derive(Clone, Debug)]
pub struct Lease {
    /// The key attached to it. No other lease ever has the same key.
    pub key: Key,
    /// How long it lives after a renewal.
    pub ttl: u64,
    /// The grant, and every renewal that its holder sent.
    pub renewals: Vec<Renewal>,
    /// When its holder sent a revocation, or [`OPEN`] if it never did.
    pub revoked: u64,
    /// Until when the client library reported it as held. `None` if the holder renewed it manually.
    pub held_until: Option<u64>,
}

impl Lease {
    /// Creates a lease that was requested at `call` and granted at `returned_at`.
    pub fn granted(key: Key, ttl: u64, call: u64, returned_at: u64) -> Self {
        let grant = Renewal { call, returned_at, outcome: Renewed::Extended };
        Self { key, ttl, renewals: vec![grant], revoked: OPEN, held_until: None }
    }

    /// Returns whether the client library kept it alive and then reported it as lost.
    pub fn was_lost(&self) -> bool {
        self.held_until.is_some() && self.revoked == OPEN
    }
}

/// The faults that affected the nodes' clocks or the leader's replicated clock.
#[derive(Clone, Debug)]
pub struct Clocks {
    /// The lowest and the highest rate of any node's clock. 1.0 is real time.
    pub slowest: f64,
    pub fastest: f64,
    /// When a node's clock jumped ahead.
    pub jumps: Vec<u64>,
    /// When leadership was transferred, or a leader was killed in a storm. Such changes can be too
    /// quick to show as a gap between writes.
    pub moves: Vec<u64>,
}

impl Default for Clocks {
    fn default() -> Self {
        Self { slowest: 1.0, fastest: 1.0, jumps: vec![], moves: vec![] }
    }
}

/// Every lease of a run.
#[derive(Clone, Debug, Default)]
pub struct Leases {
    pub all: Vec<Lease>,
    pub clocks: Clocks,
}
