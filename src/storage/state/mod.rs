//! The state on the disk: a memory table in front of LMDB.
//!
//! ```text
//! apply ──> memory table ──(flusher, every 500 ms or 8 MiB)─> LMDB, one synced transaction
//!   │           │                                               │
//!   └ responses └──────────────── View, at one revision ────────┘
//! ```
//!
//! Applying an entry changes memory only, and its client gets the response at once: the logs of a
//! quorum hold the entry, so the state need not be on the disk. The flusher writes the gathered
//! changes in one transaction, together with their position in the log. A restart begins at that
//! position and applies the rest again. Therefore the log is never purged above `durable`.
//!
//! In reading order:
//! - `memtable`, `sessions`: what is in memory;
//! - `checked`, `put`, `tables`, `chain`: records on the disk;
//! - `view`, `scan`: reading both as one;
//! - `apply`, `whole_entries`, `write`, `flusher`: the way of a change to the disk;
//! - `compaction`: removing what nobody reads any more;
//! - `epoch`, `load`, `fill`, `install`, `backfill`, `backfill_steps`: a snapshot becomes the
//!   state;
//! - `export`: the state becomes a snapshot;
//! - `defragment`, `missed`: free room goes back to the disk;
//! - `scrub`, `verify`: finding damage;
//! - `state_core`, `store`: what all of these share, and the handle.
//!
//! Invariants:
//! - A view sees every change up to its revision and none after it (`view` explains why).
//! - LMDB, together with the file of a backfill, holds exactly the state at `meta.applied`, never
//!   half an entry.
//! - Entries are applied in the order of their indexes, without gaps.
//!
//! Failure: a failed write is final; see [`storage`](crate::storage).

mod apply;
mod backfill;
mod backfill_steps;
mod chain;
mod change_hash;
pub(crate) mod checked;
mod compaction;
mod control;
mod damage_report;
#[cfg(test)]
mod damage_tests;
mod defragment;
mod deletes;
mod epoch;
mod events;
mod export;
mod fill;
mod flusher;
mod head;
mod install;
mod leases;
mod load;
mod measure;
mod memtable;
mod missed;
mod options;
mod prepared;
mod put;
mod raft;
mod recent_keys;
mod restore;
mod scan;
mod scrub;
mod scrub_control;
mod session_delta;
mod sessions;
mod shared_sessions;
mod signatures;
mod space;
mod state_core;
mod stats;
mod store;
mod tables;
pub(crate) mod verify;
mod view;
mod whole_entries;
mod write;

pub use defragment::DefragmentError;
pub use deletes::StagedDeletes;
pub(super) use epoch::EpochDirectory;
pub use head::Applied;
pub use options::StateOptions;
pub use raft::SnapshotBuilder;
pub use restore::{Founding, StateSummary};
pub(super) use restore::{current_database, rebuild, restore, summary_of};
pub use stats::StateStats;
pub use store::StateStore;
pub(super) use tables::Tables;
pub use view::View;
pub(super) use write::TableWriter;
