//! What a node has observed about itself, as evidence for a diagnosis.
//!
//! These types are sent to clients and peers, so fields and variants are only appended.

use std::net::IpAddr;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::conditions::Conditions;
use super::member_health::ForeignBackups;
use crate::types::{ActorHealth, NodeId};

/// What a diagnosis needs to know of one node, beyond its status.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct NodeDetails {
    pub actors: Vec<ActorHealth>,
    pub foreign_backups: Option<ForeignBackups>,
    /// Whether it runs with `ETCD_TRUST_NETWORK`.
    pub trusts_network: bool,
    /// The members that do not respond at their changed peer addresses. Only a leader reports them.
    pub pending_moves: Vec<NodeId>,
    /// The recent p99 of its log commits.
    pub log_commit_p99: Option<Duration>,
    /// Why some of these details are missing.
    pub failure: Option<String>,
    /// It comes last, because its length differs between releases.
    pub conditions: Option<Conditions>,
}

/// What a node has measured of its own process and its clients, from release 0.7 on.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Observations {
    /// The recent share of the time for which one of its threads waited for a processor. Only Linux
    /// reports it.
    pub processor_wait_percent: Option<u64>,
    pub open_files: Option<OpenFiles>,
    /// The certificates of its clients that expire soon. Empty unless an administrator asks.
    pub client_certificates: Vec<ClientCertificate>,
    pub symptoms: Vec<SymptomCount>,
}

/// The file descriptors of a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct OpenFiles {
    pub used: u64,
    pub limit: u64,
}

/// The certificate that a client presented last. The order is by expiry.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ClientCertificate {
    /// When it expires, in seconds since 1970.
    pub not_after_seconds: u64,
    /// Its common name, or empty.
    pub name: String,
    /// The address of the client.
    pub address: IpAddr,
}

/// An event that is a sign of trouble if it occurs often enough.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Symptom {
    AuditLost,
    ConnectionRefused,
    DamageFound,
    DatabaseNearlyFull,
    FollowerLostEntries(NodeId),
    Healed,
    LeaderChanged,
    Overloaded,
    PeerTooFar(NodeId),
    RequestRefused,
    SlowPeer(NodeId),
    SlowStateCommit,
    StatesDiffer,
}

/// A symptom that has recently occurred too often.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct SymptomCount {
    pub symptom: Symptom,
    /// The occurrences within the window of its rule.
    pub count: u64,
    /// The time since the last one.
    pub ago_seconds: u64,
}
