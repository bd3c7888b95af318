//! Consensus types for storage and the wire. They are independent of the Raft library.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::NodeId;

/// Identifies a log entry: the term of the leader that wrote it, and its index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct LogId {
    /// The leader's term. There is at most one leader per term.
    pub term: u64,
    /// The position in the log, starting at 0.
    pub index: u64,
}

/// A vote in a term: granted to a candidate, or committed to an elected leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Vote {
    /// The term.
    pub term: u64,
    /// The candidate or leader that it is for.
    pub node_id: NodeId,
    /// Whether a quorum granted it.
    pub committed: bool,
}

/// A node's name and peer address, as the membership stores them.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct PeerAddress {
    /// The node's name.
    pub name: String,
    /// Where peers reach it, `HOST:PORT`.
    pub peer_addr: String,
}

impl std::fmt::Display for PeerAddress {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}={}", self.name, self.peer_addr)
    }
}

/// Which nodes vote and which only receive the log. There are two voter sets while a joint
/// consensus change is in progress, otherwise one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MembershipConfig {
    /// The voter sets; a majority of each is a quorum.
    pub voter_sets: Vec<BTreeSet<NodeId>>,
    /// Every voter and learner.
    pub nodes: BTreeMap<NodeId, PeerAddress>,
}

/// One entry of the log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogEntry {
    /// Its term and index.
    pub log_id: LogId,
    /// Its content.
    pub payload: LogEntryPayload,
}

/// The content of an entry. Add variants only at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LogEntryPayload {
    /// The empty entry with which a new leader begins its term.
    Blank,
    /// One or more encoded [`Command`](super::Command)s, in the layout of
    /// [`entry_commands`](super::entry_commands).
    Commands(Bytes),
    /// A change of the membership.
    Membership(MembershipConfig),
}
