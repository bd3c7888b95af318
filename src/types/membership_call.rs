//! What clients and nodes may ask about the membership, and the responses.

use serde::{Deserialize, Serialize};

use super::{ClusterId, JoinRecord, JoinRequest, JoinTarget, JoinTicket, LogId, NodeId};

#[doc(hidden)]
pub use super::deprecated::{ClusterReply, Standing};

/// A question about members, or a change of them. Nodes are named by id or by name. Append only.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ClusterRequest {
    /// Ask for a place in the cluster.
    Join {
        /// The node's request.
        request: JoinRequest,
        /// The last log entry in the state that the node's directory already holds; none when it
        /// holds no state.
        held: Option<LogId>,
    },
    /// Add a node that has a snapshot and waits.
    AddWaiting {
        /// The node.
        node: String,
        /// The role that it gets.
        target: JoinTarget,
    },
    /// Announce a node that is going to join.
    Expect {
        /// Where peers are going to reach it, `HOST:PORT`.
        peer_addr: String,
        /// The highest role that it gets.
        target: JoinTarget,
    },
    /// List the joins.
    Joins,
    /// Cancel a join.
    CancelJoin {
        /// The node.
        node: String,
    },
    /// Make a learner a voter.
    Promote {
        /// The learner.
        node: String,
        /// Whether to go on when the change would leave no live quorum of voters.
        force: bool,
    },
    /// Make a voter a learner.
    Demote {
        /// The voter.
        node: String,
        /// As for `Promote`.
        force: bool,
    },
    /// Remove a member.
    Remove {
        /// The member.
        node: String,
        /// As for `Promote`.
        force: bool,
    },
    /// Replace a voter that leaves by a learner, in one membership change.
    Replace {
        /// The member that leaves.
        old: String,
        /// The learner.
        new: String,
        /// As for `Promote`.
        force: bool,
    },
    /// Change the addresses of a member. None leaves an address as it is.
    Update {
        /// The member.
        node: String,
        /// Where peers reach it, `HOST:PORT`.
        peer_addr: Option<String>,
        /// Where clients reach it, `HOST:PORT`.
        client_addr: Option<String>,
    },
    /// Transfer leadership to another voter. None means the one with the longest log.
    MoveLeader {
        /// The voter.
        to: Option<String>,
    },
    /// Return whether the cluster counts a node as a member.
    MembershipStatus {
        /// The node.
        node_id: NodeId,
    },
    /// Finish an upgrade: have the cluster write what the leader's release brings.
    FinishUpgrade,
}

/// The response to a [`ClusterRequest`]. Append only.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ClusterResponse {
    /// To `Join`.
    Ticket {
        /// The cluster.
        cluster_id: ClusterId,
        /// The ids of the join and of the node.
        ticket: JoinTicket,
        /// Why the state that the node holds cannot be used: the log does not continue it. None
        /// when it can be used, and when the node holds no state.
        unusable: Option<String>,
    },
    /// To `Joins`, the oldest first.
    Joins(Vec<JoinStatus>),
    /// The change was made, for this node.
    MembershipStatus(MembershipStatus),
    /// It was done, to this node.
    Done {
        /// The node.
        node_id: NodeId,
    },
}

/// Whether a node is a member. Append only.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MembershipStatus {
    /// It is a member, and no join of it is under way.
    Member,
    /// It is joining.
    Joining,
    /// Its join failed.
    JoinFailed {
        /// Why.
        reason: String,
    },
    /// It is not a member.
    Removed,
}

/// The status of a join, as the leader sees it. Fields are only ever appended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinStatus {
    /// The record of the join in the replicated state.
    pub join: JoinRecord,
    /// The current step, in one word.
    pub stage: String,
    /// The member that sends the snapshot.
    pub source: Option<NodeId>,
    /// How many bytes of the snapshot the node has received.
    pub sent_bytes: u64,
    /// The size of the snapshot.
    pub total_bytes: u64,
    /// How fast the snapshot was sent over the last few seconds.
    pub bytes_per_second: u64,
    /// How many log entries the node still lacks; none when that is unknown.
    pub lag_entries: Option<u64>,
    /// How long the join has taken so far, on the replicated clock.
    pub elapsed_ms: u64,
}
