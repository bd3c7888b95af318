//! Members: who is one, who becomes one, and where they are reached.
//!
//! ```text
//! a request (any node) ─> handle ─> the leader's actor ─> changes: one at a time
//!                                        │                    ^
//!                                        └─> join: step by step, with the snapshot actor
//! ```
//!
//! Reading order: `actor` (its messages), `join` (the sequence of a join), `changes` (what operators
//! ask), `live` (how far a join is while it runs), `publish` (what a node publishes of itself),
//! `status` (whether it is still a member), `reports` (how each member is), `vouching` (whose calls
//! are taken).
//!
//! # What must stay true
//! - Only the leader drives joins. It writes what it has done into the replicated state before the
//!   next step begins, so a new leader goes on where the last one stopped.
//! - Changes of the membership are made one after the other, each on the membership on which it was
//!   decided.
//!
//! # On failure
//! The actor restarts and finds everything in the replicated state.

mod actor;
mod changes;
mod context;
mod handle;
mod join;
mod live;
mod publish;
mod reports;
mod status;
mod vouching;

#[cfg(test)]
pub(super) use actor::MembershipMessage;
pub(super) use actor::{MembershipActor, MembershipArgs};
pub use handle::MembershipHandle;
pub use live::SEEDING_STAGES;
pub use publish::Registration;
pub use reports::NodeReport;

/// The name of the actor.
pub(super) const MEMBERSHIP: &str = "membership";
