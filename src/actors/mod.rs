//! The supervised actors of a node, and the handles through which the rest of the program sees
//! them.
//!
//! ```text
//! NodeSupervisor            restarts what may restart, stops the node for what may not
//! ├── RaftActor             owns the loops of consensus: proposals, reads, elections, the log
//! ├── SnapshotActor         exports, transfers and applies snapshots
//! ├── AuthActor             changes users, roles and keys, and publishes them as one view
//! ├── MembershipActor       drives joins and changes of the membership, one at a time
//! ├── LeaseActor            renews leases, and expires those whose time is up
//! ├── WatchActor            feeds watches with changes
//! ├── CompactionActor       compacts old history
//! ├── BackupActor           takes scheduled backups
//! └── CertificatesActor     reloads TLS certificates
//! ```
//!
//! `supervisor/children` lists them, and tells how to add one.
//!
//! # What must stay true
//! - An actor owns its state and its sequence. What many requests need at once (the consensus
//!   handle, the authorisation snapshot) is published as an immutable value and read without a
//!   mailbox.
//! - Nothing awaits the network, the disk or another actor inside `handle`: the work is started,
//!   and its outcome comes back as a message.
//! - Every task has a name and belongs to an actor; see [`runtime`](crate::runtime).
//! - ractor's mailboxes are unbounded: whatever others send to an actor goes through a [`Mailbox`],
//!   which is not.
//! - No global registry and no process groups: several nodes live in one process.

#[cfg(feature = "archive")]
mod archive;
mod auth;
mod backup;
mod certificates;
pub mod compaction;
mod exit;
mod handles;
mod health;
mod lease;
mod mailbox;
mod membership;
mod myself;
pub mod raft;
pub(crate) mod snapshot;
mod supervisor;
mod transfer;
mod trust;
pub mod watch;

pub use auth::{
    AuthHandle, AuthView, ClientKeys, Credential, Denial, Keyring, KeysInForce, PeerKeys,
};
pub use certificates::{CertificatesHandle, TlsListener};
pub use exit::{Exit, ExitReason};
pub use handles::{NodeHandles, SupervisorArgs};
pub use health::Health;
pub use lease::LeaseHandle;
pub use mailbox::{Mailbox, MailboxError, Slot};
pub use membership::{MembershipHandle, NodeReport, Registration, SEEDING_STAGES};
pub use raft::{LeadershipWatch, RaftHandle, RaftMembers, RaftPeers};
pub use snapshot::{
    Preseed, PreseedError, PreseedEvent, PreseedProgress, PreseedTarget, SnapshotHandle,
};
pub use supervisor::{NodeSupervisor, RAFT, RunningActors, SupervisorMessage};
pub use transfer::RateLimiter;
pub use trust::{Duty, Reasons, Trust};
