//! The messages that members exchange while they take over an etcd cluster. Add variants only at
//! the end.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::types::{ClusterId, LogId, NodeId};

/// The state of a member that no longer runs etcd.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Report {
    /// It has not verified its data yet.
    Converting,
    /// It takes part in the election of the source, in the etcd cluster with this ID.
    Electing(u64, Elector),
    /// The changeover is complete.
    Serving(Invitation),
}

impl Report {
    pub fn encode(&self) -> Vec<u8> {
        let bytes = match self {
            Self::Serving(invitation) => postcard::to_vec(&(self, invitation.changeover)),
            _ => postcard::to_vec(self),
        };
        bytes.expect("a report is plain data")
    }

    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (mut report, rest) = postcard::take_from_bytes(bytes).ok()?;
        if let (Self::Serving(invitation), false) = (&mut report, rest.is_empty()) {
            invitation.changeover = postcard::from_bytes(rest).ok()?;
        }
        Some(report)
    }
}

/// A member in the election.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Elector {
    pub rank: Rank,
    /// It needs a majority of each of these to win.
    pub voter_sets: Vec<BTreeSet<u64>>,
    pub step: ElectionStep,
}

/// The end of a member's etcd log. Its ID breaks a tie.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Rank {
    pub last: LogId,
    pub member: u64,
}

/// A member's progress in the election. It is persisted before it is reported to another member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum ElectionStep {
    Waiting,
    /// It has fenced etcd's files, and voted for this member.
    Voted(Rank),
    /// Its log is elected.
    Won,
    /// Its data directory is complete.
    Finished,
    /// Its log is elected, and the cluster starts with this offer of another member.
    HandedOver {
        member: u64,
        offer: u64,
    },
}

/// What a member needs to enter the cluster after the changeover.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Invitation {
    pub cluster_id: ClusterId,
    /// The node ID of each etcd member that has not entered yet.
    pub awaited: BTreeMap<u64, NodeId>,
    pub peers: BTreeMap<NodeId, String>,
    /// The last entry of the elected etcd log, if the sender knows it. It is sent after the report.
    #[serde(skip)]
    pub changeover: Option<LogId>,
}

/// A question to a member that has opened etcd's files.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Query {
    State,
    /// Asks whether its log has this entry and all later ones.
    Log {
        log: Rank,
        from: Anchor,
    },
    /// Asks for the first requests after an index.
    Requests {
        log: Rank,
        after: u64,
    },
    /// Asks how far its files reach, and for its last committed entry up to this index.
    Extent {
        committed: u64,
    },
    /// Asks for etcd's hash of its database.
    Hash(Span),
    /// Asks whether another voter's hash has confirmed all of its database. Release 0.6 closes the
    /// connection instead.
    Confirmation,
}

impl Query {
    /// Returns whether the answer reveals entries of etcd's log, or what they have written.
    pub fn reads_log(self) -> bool {
        match self {
            Self::Log { .. } | Self::Requests { .. } => true,
            Self::State | Self::Extent { .. } | Self::Hash(_) | Self::Confirmation => false,
        }
    }
}

/// The answer to the [`Query`] of the same name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Answer {
    State(MemberState),
    Log(Checkpoint, LogEnd),
    Requests(RequestPage),
    Extent(Extent, Option<Anchor>),
    Hash(Option<u32>),
    Confirmation(bool),
}

/// How far a member's files reach.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Extent {
    /// The last entry that the member knows to be committed, or zeros.
    pub committed: LogId,
    /// The last entry that its database has.
    pub applied_index: u64,
    pub span: Span,
}

/// The history from a compacted revision, which may be 0, up to a revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Span {
    pub compacted: u64,
    pub revision: u64,
}

impl Span {
    pub fn contains(self, other: Self) -> bool {
        [self.compacted, other.compacted, other.revision, self.revision].is_sorted()
    }
}

/// A replaced member, whether or not it counts towards the majority yet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberState {
    /// etcd's cluster ID.
    pub cluster: u64,
    pub elector: Elector,
    pub offer: Option<Offer>,
}

/// A converted state with which the new cluster could start. It does not survive a restart.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Offer {
    /// The log that is applied to its end.
    pub log: Rank,
    /// Random.
    pub id: u64,
    pub state_bytes: u64,
}

/// An entry of etcd's log. The hash of its data tells two restores of one cluster apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Anchor {
    pub id: LogId,
    pub hash: [u8; 32],
}

/// What etcd's database holds after the entry at `index`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checkpoint {
    pub index: u64,
    pub revision: u64,
    pub compact_revision: u64,
    pub auth_revision: u64,
    /// Covers the ID and the TTL of each lease.
    pub leases_hash: [u8; 32],
}

/// The cluster as of the last entry of a log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogEnd {
    /// The member's current term, and the index of that entry.
    pub position: LogId,
    /// In the order of their node IDs, from 1.
    pub members: Vec<EtcdMember>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EtcdMember {
    pub id: u64,
    /// Empty until the member has started.
    pub name: String,
    pub peer_urls: Vec<String>,
    pub client_urls: Vec<String>,
    pub is_learner: bool,
}

/// The requests among consecutive entries of etcd's log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestPage {
    pub requests: Vec<LoggedRequest>,
    /// The index of the last of those entries.
    pub through: u64,
}

/// An entry that may change keys, leases, alarms, users or roles.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoggedRequest {
    pub index: u64,
    /// The number of its field in `data`.
    pub kind: u64,
    /// etcd's `InternalRaftRequest`.
    pub data: Bytes,
}
