//! Consensus: starting it, keeping it healthy, and the handles through which it is used.
//!
//! ```text
//! services, most actors   membership actor   peers       snapshot transfers
//!     RaftHandle            RaftMembers      RaftPeers     RaftSnapshots
//!          └────────────────────┴──── Core ─────┴──────────────┘
//!                          openraft, log, state, connections
//! ```
//!
//! A user is given the handle that it needs and no other. Each is a list of calls; the work is done
//! in the files that extend the core:
//!
//! - a client's request: `propose` (writes), with `long_writes` (retries of long ones) and
//!   `proposal_queue` (what comes together goes together), `read_index` (linearizable
//!   reads) with `confirm` (whether this node still leads),
//!   `deletes` (large deletes in steps), `space` (the quota), `formats` (what every member reads);
//! - what openraft calls on peers: `network`, with `pipeline` (appends over a distance),
//!   `pacing` (which appends may wait) and `acknowledged` (what each follower holds);
//! - what peers call on this node: `protocol`, `install` (a snapshot);
//! - who leads: `heartbeat`, `failover` (standing for election), `timekeeper` (the
//!   replicated clock), `compare` (the members' states);
//! - the members: `founding`, `membership`, `members`, `followers`, `distance`, `seeding`,
//!   `continuity`;
//! - pure decisions: `retention`, `clock`, `silence`, `agreement`, `config`.
//!
//! `actor` keeps consensus healthy; `start` puts everything together.

mod acknowledged;
mod actor;
mod agreement;
mod applied;
mod clock;
mod compare;
mod config;
mod confirm;
mod continuity;
mod core;
mod deletes;
mod distance;
mod error;
mod failover;
mod followers;
mod formats;
mod founding;
mod handle;
mod heartbeat;
mod install;
mod leader_watch;
mod long_writes;
mod members;
mod membership;
mod network;
mod other_members;
mod pacing;
mod pipeline;
mod proposal_queue;
mod proposals;
mod propose;
mod protocol;
mod raft_members;
mod raft_peers;
mod raft_snapshots;
mod read_index;
mod read_queue;
mod retention;
mod seeding;
mod silence;
mod space;
mod start;
mod status;
#[cfg(test)]
mod test_support;
mod timekeeper;

pub(super) use actor::{RaftActor, RaftArgs, RaftMessage};
pub use agreement::is_held;
pub use compare::ask_hash;
pub use core::NodeDescription;
pub use error::ConsensusError;
pub use handle::{LeadershipWatch, RaftHandle};
pub(super) use membership::{ChangeError, MembershipChange, MembershipView};
pub use pacing::AwaitsCommits;
pub use raft_members::RaftMembers;
pub use raft_peers::RaftPeers;
pub use raft_snapshots::RaftSnapshots;
pub use start::{Consensus, ConsensusParts, start};
