//! Cluster membership: joins, removals, roles and addresses.
//!
//! ```text
//! a request (any node) ─> handle ─> the leader's actor ─> changes: one at a time
//!                                        │                    ^
//!                                        └─> join: step by step, with the snapshot actor
//! ```
//!
//! Reading order: `actor` (its messages), `join` (the sequence of a join), `changes` (operators'
//! requests), `live` (the progress of a running join), `publish` (a node's own registration),
//! `status` (whether it is still a member), `reports` (the status of each member), `peer_check`
//! (which peers may send requests).
//!
//! # Invariants
//! - Only the leader drives joins. It records each step in the replicated state before the next one
//!   begins, so a new leader resumes where the last one stopped.
//! - Each membership change applies to the membership on which it was decided. Changes run one at a
//!   time, except that a leader publishes its own address at once.
//!
//! # On failure
//! The actor restarts and recovers everything from the replicated state.

mod actor;
mod audit;
mod changes;
mod context;
mod handle;
mod join;
mod live;
mod peer_check;
mod publish;
mod reports;
mod status;

#[cfg(test)]
pub(super) use actor::MembershipMessage;
pub(super) use actor::{MembershipActor, MembershipArgs};
pub use handle::MembershipHandle;
pub use live::SEEDING_STAGES;
pub use publish::Registration;
pub use reports::NodeReport;

/// The name of the actor.
pub(super) const MEMBERSHIP: &str = "membership";
