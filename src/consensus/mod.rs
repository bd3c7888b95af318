//! The type parameters of openraft, and the conversion between its types and ours.
//!
//! openraft's API is young and its types change between releases. Only three modules use them:
//! `storage`, which implements its log and state machine traits, `actors/raft`, which runs it, and
//! this one. Data on disk and on the wire uses [`types::consensus`](crate::types::consensus), never
//! openraft's types.

mod convert;
pub mod read_ahead;

use std::fmt;

use bytes::Bytes;
use openraft::impls::leader_id_std::LeaderId;
use openraft::impls::{self, BoxedErrorSource, InlineBatch};
use openraft::raft::responder::Responder;
use openraft::vote::RaftLeaderId;
use openraft::{Entry, EntryPayload, RaftTypeConfig, TokioRuntime};

use crate::types::{NodeId, OperationError, OperationResponse, PeerAddress};

pub use convert::{
    entry_from_openraft, entry_to_openraft, log_id_from_openraft, log_id_to_openraft,
    membership_from_openraft, membership_to_openraft, vote_from_openraft, vote_to_openraft,
};

/// The commands of an entry in their log encoding, as produced by [`join_commands`]. The leader
/// encodes them once. The log, all replication streams and the state machine share these bytes
/// without copying them.
///
/// [`join_commands`]: crate::types::entry_commands::join_commands
#[derive(Clone, PartialEq, Eq)]
pub struct EncodedCommands(pub Bytes);

impl fmt::Debug for EncodedCommands {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "EncodedCommands({} bytes)", self.0.len())
    }
}

impl fmt::Display for EncodedCommands {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "commands of {} bytes", self.0.len())
    }
}

/// The responses to the commands of one applied entry, in order. It is empty for an entry without
/// commands.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ApplyResponse(pub Vec<Result<OperationResponse, OperationError>>);

impl fmt::Display for ApplyResponse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} responses", self.0.len())
    }
}

/// openraft's type parameters: standard Raft (one leader per term), our node IDs and addresses,
/// encoded commands as input, and responses as output.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct TypeConfig;

impl RaftTypeConfig for TypeConfig {
    type D = EncodedCommands;
    type R = ApplyResponse;
    type NodeId = NodeId;
    type Node = PeerAddress;
    type Term = u64;
    type LeaderId = LeaderId<Self::Term, Self::NodeId>;
    type Vote = impls::Vote<Self::LeaderId>;
    type Membership = RaftMembership;
    type MembershipEdit = impls::ChangeMembers<Self::NodeId, Self::Node>;
    type Payload = EntryPayload<Self::D, Self::Membership>;
    type Entry = Entry<<Self::LeaderId as RaftLeaderId>::Committed, Self::Payload>;
    type AsyncRuntime = TokioRuntime;
    type Responder<T>
        = OutcomeCallback<T>
    where
        T: Send + 'static;
    type Batch<T>
        = InlineBatch<T>
    where
        T: Send + 'static;
    type ErrorSource = BoxedErrorSource;
}

/// A callback that receives the outcome of a proposal. It is dropped without being called if
/// consensus stops.
pub struct OutcomeCallback<T>(Box<dyn FnOnce(T) + Send>);

impl<T> OutcomeCallback<T> {
    /// Wraps `callback`. It runs in the task that applies the entry, so it must be quick.
    pub fn new(callback: impl FnOnce(T) + Send + 'static) -> Self {
        Self(Box::new(callback))
    }
}

impl<T: Send + 'static> Responder<TypeConfig, T> for OutcomeCallback<T> {
    fn on_complete(self, result: T) {
        (self.0)(result);
    }
}

/// openraft's log ID under [`TypeConfig`].
pub type RaftLogId = openraft::alias::LogIdOf<TypeConfig>;
/// openraft's vote under [`TypeConfig`].
pub type RaftVote = openraft::alias::VoteOf<TypeConfig>;
/// openraft's log entry under [`TypeConfig`].
pub type RaftEntry = openraft::alias::EntryOf<TypeConfig>;
/// openraft's membership under [`TypeConfig`].
pub type RaftMembership = openraft::Membership<NodeId, PeerAddress>;
/// openraft's membership with the ID of the entry that holds it, under [`TypeConfig`].
pub type RaftStoredMembership = openraft::alias::StoredMembershipOf<TypeConfig>;
