//! The state on the disk: a memory table in front of LMDB.
//!
//! ```text
//! apply ──> memory table ──(flusher, every 5 s or 8 MiB)────> LMDB, one synced transaction
//!   │           │                                               │
//!   └ responses └──────────────── View, at one revision ────────┘
//! ```
//!
//! Applying an entry changes memory only, and its client gets the response at once: the logs of a
//! quorum hold the entry, so the state need not be on the disk. The flusher writes the gathered
//! changes in one transaction, together with their position in the log. A restart begins at that
//! position and applies the rest again. Therefore the log is never purged above `durable`.
//!
//! In reading order; each folder imports only those before it:
//! - `memory`: what is in memory;
//! - `records`: what is on the disk;
//! - `read`: reading both as one;
//! - `shared`: what the handles and the threads share;
//! - `changes`: the way of a change to the disk, and compaction;
//! - `snapshots`: a snapshot becomes the state, and the state a snapshot;
//! - `maintenance`: finding damage, and reclaiming unused space;
//! - `store`, `raft`: the handle, and the state as openraft sees it.
//!
//! Invariants:
//! - A view sees every change up to its revision and none after it (`view` explains why).
//! - LMDB holds exactly the state at `meta.applied`, never
//!   half an entry.
//! - Entries are applied in the order of their indexes, without gaps.
//!
//! Failure: a failed write is final; see [`storage`](crate::storage).

mod changes;
#[cfg(test)]
mod damage_tests;
mod maintenance;
mod memory;
mod options;
mod raft;
mod read;
pub(crate) mod records;
mod shared;
mod snapshots;
mod store;

pub use maintenance::defragment::DefragmentError;
pub use memory::deletes::StagedDeletes;
pub use options::StateOptions;
pub use raft::SnapshotBuilder;
pub use read::view::View;
pub(super) use records::epoch::EpochDirectory;
pub(super) use records::tables::Tables;
pub(super) use records::write::TableWriter;
pub use shared::head::Applied;
pub use shared::pins::{HistoryPin, HistoryPins};
pub use shared::space::Space;
pub use shared::stats::StateStats;
pub use snapshots::export::Export;
pub use snapshots::loader::{Loader, Prepared, StreamLoad};
pub use snapshots::restore::{Founding, StateSummary};
pub(super) use snapshots::restore::{current_database, restore, summary_of};
pub(crate) use snapshots::save::remove_leftovers;
pub use store::StateStore;
