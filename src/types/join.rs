//! Joins, and everything else that the replicated state remembers about the cluster's nodes.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::command_format::COMMAND_FORMAT_FIRST;
use super::{Claim, LogId, NodeId, StartClaim};

#[doc(hidden)]
#[allow(deprecated)]
pub use super::deprecated::{ClusterAnswer, Roster};

/// The id of a join, counted from 1 and never reused.
pub type JoinId = u64;

/// The request of a node that wants to join.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinRequest {
    /// 128 random bits that the node stores on its disk before it first asks. A request with the
    /// same nonce continues the same join. The nonce becomes the incarnation of the node's data
    /// directory.
    pub nonce: u128,
    /// Its name.
    pub name: String,
    /// Where peers reach it, `HOST:PORT`.
    pub peer_addr: String,
    /// Where clients reach it, `HOST:PORT`.
    pub client_addr: String,
    /// The role that it asks for.
    pub target: JoinTarget,
    /// Whether it only receives a snapshot and then waits for `member add`.
    pub waits: bool,
    /// The newest command format that it reads.
    pub command_format: u8,
}

/// The role that a node gets by joining. Append only.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum JoinTarget {
    /// A voter, which counts in quorums.
    Voter,
    /// A learner, which receives the log but does not vote.
    Learner,
}

/// The phases of a join. Append only.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum JoinPhase {
    /// The node receives a snapshot, and every member keeps its log from there on.
    Seeding,
    /// The node has a snapshot and waits for `member add`. The members do not keep their logs for
    /// it.
    Waiting,
    /// The node has a snapshot that the log continues, and is being added as a learner.
    Adding,
    /// The node is a learner and receives the rest of the log.
    CatchingUp,
    /// The node has caught up and is becoming a voter.
    Promoting,
    /// What the join did is being undone. Afterwards it is failed or cancelled.
    Undoing,
    /// The join succeeded: the node is a member.
    Joined,
    /// The join failed, and everything it did was undone.
    Failed,
    /// Somebody cancelled the join, and everything it did was undone.
    Cancelled,
    /// An administrator announced a node at this address, and it has not asked yet.
    Expected,
}

impl JoinPhase {
    /// Every phase.
    pub const ALL: [Self; 10] = [
        Self::Seeding,
        Self::Waiting,
        Self::Adding,
        Self::CatchingUp,
        Self::Promoting,
        Self::Undoing,
        Self::Joined,
        Self::Failed,
        Self::Cancelled,
        Self::Expected,
    ];

    /// Returns whether this phase is final.
    pub fn is_over(self) -> bool {
        matches!(self, Self::Joined | Self::Failed | Self::Cancelled)
    }

    /// Returns the phase's name, for people and metrics.
    pub fn name(self) -> &'static str {
        match self {
            Self::Seeding => "seeding",
            Self::Waiting => "waiting",
            Self::Adding => "adding",
            Self::CatchingUp => "catching-up",
            Self::Promoting => "promoting",
            Self::Undoing => "undoing",
            Self::Joined => "joined",
            Self::Failed => "failed",
            Self::Cancelled => "cancelled",
            Self::Expected => "expected",
        }
    }
}

/// One join, as the cluster remembers it. Fields are only ever appended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinRecord {
    /// The join.
    pub join_id: JoinId,
    /// The id the node was given.
    pub node_id: NodeId,
    /// What was asked for.
    pub request: JoinRequest,
    /// When it began, on the replicated clock, in milliseconds.
    pub started_ms: u64,
    /// How far it is.
    pub progress: JoinProgress,
    /// When it ended, on the replicated clock, in milliseconds.
    pub ended_ms: Option<u64>,
}

impl JoinRecord {
    /// Returns whether the join still has work to do or waits for something.
    pub fn is_open(&self) -> bool {
        !self.progress.phase.is_over()
    }
}

/// How far one join is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinProgress {
    /// The phase.
    pub phase: JoinPhase,
    /// How many snapshots were begun for it.
    pub seeds: u32,
    /// No member removes log entries above this index while it is set.
    pub held_index: Option<u64>,
    /// The last log entry that the node's snapshot contains.
    pub snapshot: Option<LogId>,
    /// Who gave it that snapshot.
    pub source: Option<NodeId>,
    /// The size of that snapshot's file.
    pub bytes: u64,
    /// Why it is being undone, or failed.
    pub failure: Option<String>,
}

impl JoinProgress {
    /// Nothing was done yet.
    pub const BEGUN: Self = Self {
        phase: JoinPhase::Seeding,
        seeds: 0,
        held_index: None,
        snapshot: None,
        source: None,
        bytes: 0,
        failure: None,
    };
}

/// What the cluster gives to a node that asked to join.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinTicket {
    /// The join.
    pub join_id: JoinId,
    /// The id that the node keeps from now on.
    pub node_id: NodeId,
}

/// What the cluster remembers about its nodes besides the membership.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeRegistry {
    /// The highest node id that was ever assigned.
    pub last_node_id: NodeId,
    /// The highest join id that was ever assigned.
    pub last_join_id: JoinId,
    /// The incarnation of the data directory of each member and each joining node.
    pub incarnations: BTreeMap<NodeId, u128>,
    /// Members that are being removed. True means that the removal was forced: it ignores whether
    /// the others are alive.
    pub leaving: BTreeMap<NodeId, bool>,
    /// The joins that are under way, and the last ones that ended.
    pub joins: BTreeMap<JoinId, JoinRecord>,
    /// The newest command format that each member and each joining node reads.
    pub formats: BTreeMap<NodeId, u8>,
    /// The last accepted start of each member's data directory.
    pub claims: BTreeMap<NodeId, Claim>,
    /// Where etcd's clients reach each member, as a URL.
    pub etcd_urls: BTreeMap<NodeId, String>,
    /// The newest command format that may be written; see [`written_format`](Self::written_format).
    pub format_in_use: u8,
}

impl NodeRegistry {
    /// The joins that are still under way.
    pub fn open_joins(&self) -> impl Iterator<Item = &JoinRecord> {
        self.joins.values().filter(|join| join.is_open())
    }

    /// Returns the open join of `node_id`.
    pub fn open_join_of(&self, node_id: NodeId) -> Option<&JoinRecord> {
        self.open_joins().find(|join| join.node_id == node_id)
    }

    /// Returns the newest command format that a node is known to read.
    pub fn format_of(&self, node_id: NodeId) -> u8 {
        self.formats.get(&node_id).copied().unwrap_or(COMMAND_FORMAT_FIRST)
    }

    /// Returns the newest command format that may be written: that of the last upgrade that was finished.
    pub fn written_format(&self) -> u8 {
        self.format_in_use.max(COMMAND_FORMAT_FIRST)
    }

    /// Returns the lowest index from which a join needs the log to be kept.
    pub fn held_index(&self) -> Option<u64> {
        self.open_joins().filter_map(|join| join.progress.held_index).min()
    }
}

/// A change of the [`NodeRegistry`] that goes through the log. Append only.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ClusterOperation {
    /// Start a join, or find the one with the same nonce.
    StartJoin {
        /// The node's request.
        request: JoinRequest,
        /// The highest node id in the leader's membership.
        member_id_max: NodeId,
    },
    /// Move a join to its next phase. Refused when the join is no longer in the phase `from`.
    AdvanceJoin {
        /// The join.
        join_id: JoinId,
        /// The phase that the join leaves.
        from: JoinPhase,
        /// Its new progress.
        progress: JoinProgress,
    },
    /// Cancel a join.
    CancelJoin {
        /// The join.
        join_id: JoinId,
    },
    /// Add a node that has a snapshot and waits.
    AddWaiting {
        /// The join.
        join_id: JoinId,
        /// The role that it gets.
        target: JoinTarget,
    },
    /// Claim a member's identity for one start of its data directory.
    Claim {
        /// The member.
        node_id: NodeId,
        /// The incarnation of its data directory.
        incarnation: u128,
        /// The claim of this start.
        claim: StartClaim,
    },
    /// Mark a member as leaving, or take the mark back.
    SetLeaving {
        /// The member.
        node_id: NodeId,
        /// Whether it is leaving.
        leaving: bool,
        /// Whether to go on when no majority of the remaining members is alive.
        force: bool,
    },
    /// Record which command formats a member reads.
    SetFormat {
        /// The member.
        node_id: NodeId,
        /// The newest command format that it reads.
        command_format: u8,
    },
    /// Publish where etcd's clients reach a member.
    SetEtcdUrl {
        /// The member.
        node_id: NodeId,
        /// The URL; empty = nowhere.
        url: String,
    },
    /// Announce a node that is going to join from an address. The first that asks from there gets
    /// the id that is assigned now.
    ExpectJoin {
        /// Where peers are going to reach it, `HOST:PORT`.
        peer_addr: String,
        /// The highest role that it gets.
        target: JoinTarget,
        /// The highest node id in the leader's membership.
        member_id_max: NodeId,
    },
    /// Finish an upgrade: a newer command format may be written from now on, if every node reads it.
    UseFormat {
        /// The format.
        command_format: u8,
    },
}

/// The response to a [`ClusterOperation`]. Append only.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ClusterOperationResponse {
    /// To `StartJoin` and `ExpectJoin`.
    Ticket(JoinTicket),
    /// To every other operation.
    Done,
}
