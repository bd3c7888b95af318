//! Snapshots between nodes: receiving them, and giving one to a node before it is a member.
//!
//! ```text
//! leader                     source (a follower, or the leader)        target (not yet a member)
//! preseed ── seed, polled ──> transfer: export (shared) ── status ───> what it holds
//!                                      offer, pieces  ────────────────> apply: incoming/DIGEST.part
//!         <── how far it is ──         install        ────────────────> verify, build, switch
//! ```
//!
//! Reading order: `actor` (its messages), `preseed` (the leader's side: choosing a source and
//! following it), `transfer` (the source's side, which sends with `actors/transfer` and `early`), `apply`, `parts`
//! and `ahead` (the target's side), `export` (snapshots for clients and backups).
//!
//! # What must stay true
//! - A transfer is named by the digest of the file. The target keeps what it has received; a source
//!   that still has that file goes on with it, whoever leads by then. A source keeps a file open
//!   for as long as it sends it. It also keeps the two newest snapshots, so it can go on after a
//!   restart unless two newer ones were written meanwhile.
//! - A target that stalls is given up after `snapshot.transfer_stall_ms`, and the file with it; a
//!   leader that no longer asks is given up as well.

mod actor;
mod ahead;
mod apply;
mod early;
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
