//! The disk: the log, the state, snapshot files, and the directory that holds them.
//!
//! ```text
//! <data directory>/
//!   LOCK          held while a process uses the directory      directory::data_dir
//!   FORMAT        the version of everything below              directory::format
//!   IDENTITY      which node of which cluster this is          directory::identity
//!   CLAIM         what each start claimed of the identity      directory::claim
//!   JOINING       until the node is a member                   directory::joining
//!   RESTORED      the initial cluster of a restore             directory::restored
//!   TAKEOVER      how far the takeover of etcd's data is       directory::takeover
//!   FAULT         a byte for each death by a fault             directory::fault_mark
//!   STOPPED       what the state was at the last orderly stop  stopped
//!   DISTRUSTED    while the state must not be trusted          repair
//!   PEERS         where the other members were last reached    repair
//!   log/          segments: log entries; the vote              log
//!   state/        LMDB, one environment an epoch; CURRENT      state
//!   snapshots/    temporary snapshot files                     snapshot
//!   incoming/     snapshot files that are still arriving       snapshot
//! ```
//!
//! Log and state are separate environments, so that a sync of the log never waits for the state. A
//! write is acknowledged when the log has it on the disk. The state on the disk may lag behind, because
//! a restart applies the log to it again. Therefore the log is never purged above what the state has
//! made durable.
//!
//! The folders import each other in one direction: `layout` and `pages` (how records and pages lie),
//! `directory`, `snapshot`, `log`, `state`, and above them what uses both log and state (`repair`,
//! `stopped`, `newer`, `migrate`, `contents`, `detached`, `salvage`).
//! `tests/floors/corridors.rs` has the whole order.
//!
//! Failure: a failed write or sync is final, because nobody knows what the disk holds until a new
//! process reads it. The store reports the failure to its [`FatalSink`] and refuses everything after it.
//! The node stops; a restart recovers.

#[cfg(feature = "archive")]
pub mod archive;
pub mod budget;
pub mod contents;
pub(crate) mod damage_report;
pub mod detached;
pub mod directory;
pub(crate) mod durable_file;
pub(crate) mod envelope;
pub(crate) mod environment;
pub mod error;
pub mod fatal;
pub(crate) mod field;
#[cfg(fuzzing)]
pub mod fuzzing;
pub mod hooks;
pub(crate) mod layout;
pub mod log;
pub mod migrate;
pub(crate) mod names;
mod newer;
pub(crate) mod page_faults;
pub(crate) mod pages;
pub(crate) mod read_ahead;
pub mod repair;
pub mod reserve;
pub mod salvage;
pub mod snapshot;
pub mod sole_member;
pub mod state;
pub mod stopped;
pub(crate) mod writeback;

pub use directory::{DataDir, Identity, Joining, StartedClaim};
pub use error::{SnapshotError, StorageError};
pub use fatal::{FatalSink, FatalWatch};
pub use hooks::{NoHooks, StorageHooks};
pub use log::{LogOptions, LogReader, LogStats, LogStore, LostRecord};
pub use salvage::{Salvaged, save_from_directory};
pub use snapshot::{SnapshotFile, SnapshotHeader};
pub use state::{DefragmentError, StateOptions, StateStats, StateStore, View};
