//! The messages that members exchange while they take over an etcd cluster. Add variants only at
//! the end.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{ClusterId, LogId, NodeId};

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
    /// Its data is the source.
    Won,
    /// Its data directory is complete.
    Finished,
}

/// What a member needs to enter the cluster after the changeover.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Invitation {
    pub cluster_id: ClusterId,
    /// The node ID of each etcd member that has not entered yet.
    pub awaited: BTreeMap<u64, NodeId>,
    pub peers: BTreeMap<NodeId, String>,
}
