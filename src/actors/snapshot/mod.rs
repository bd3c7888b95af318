//! Snapshots between nodes: receiving them, and giving one to a node before it is a member.
//!
//! ```text
//! leader                     source (a follower, or the leader)        target (not yet a member)
//! preseed ── seed, polled ──> transfer: open an export ─── status ───> what it holds
//!                                      offer, pieces  ────────────────> apply: load into state/0
//!         <── how far it is ──         install        ────────────────> check, switch
//! ```
//!
//! Reading order: `actor` (its messages), `preseed` (the leader's side: choosing a source and
//! following it), `transfer` (the source's side, which sends with `actors/transfer`), `apply` and
//! `parts` (the target's side), `export` (snapshot files for clients and backups).
//!
//! # What must stay true
//! - A transfer is named by the ID of its export, or the digest of its file. The target keeps what it
//!   has received, and a source that still has the snapshot open resumes it, whoever leads by then.
//! - A target that stalls is given up after `snapshot.transfer_stall_ms`; a
//!   leader that no longer asks is given up as well.

mod actor;

mod apply;

mod export;
mod handle;
pub(crate) mod parts;
mod preseed;
mod sources;
mod transfer;

#[cfg(test)]
pub(super) use actor::SnapshotMessage;
pub(super) use actor::{SnapshotActor, SnapshotArgs};
pub use handle::SnapshotHandle;
pub use preseed::{Preseed, PreseedError, PreseedEvent, PreseedProgress, PreseedTarget};
