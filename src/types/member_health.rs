//! What members report of their backups, certificates and cluster keys.

use serde::{Deserialize, Serialize};

use super::{ClusterId, Member};

/// A member and its report.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberHealth {
    /// The member.
    pub member: Member,
    /// Whether it answers its peers.
    pub is_reachable: bool,
    /// None when it is unreachable, or runs release 9167f3d.
    pub health: Option<NodeHealth>,
}

/// One node's report.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeHealth {
    /// None when it takes no scheduled backups.
    pub backup: Option<BackupHealth>,
    /// Of each listener with TLS.
    pub certificates: Vec<CertificateHealth>,
    /// None without authentication.
    pub cluster_key: Option<KeyIds>,
}

/// How a node's scheduled backups are going.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupHealth {
    /// The interval.
    pub every_seconds: u64,
    /// How long ago the newest backup was begun; none when there is none.
    pub age_seconds: Option<u64>,
    /// Whether two intervals have passed without a backup.
    pub is_overdue: bool,
    /// Why the last attempt failed, or the next one will.
    pub error: Option<String>,
}

/// The certificate of a listener.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CertificateHealth {
    /// `client`, `peer` or `http`.
    pub listener: String,
    /// When it expires, in seconds since 1970.
    pub not_after_seconds: u64,
}

/// Identifies the keys in a cluster key file, and reveals none of them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyIds {
    /// The ID of the file, which a rotation keeps.
    pub file_id: ClusterId,
    /// The ID of the peer secret in use.
    pub used: String,
    /// The ID of the peer secret that is accepted too, during a rotation.
    pub accepted: Option<String>,
}
