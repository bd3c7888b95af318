//! On-disk storage: the log, the state, snapshot files, and the data directory that holds them.
//!
//! ```text
//! <data directory>/
//!   LOCK          held while a process uses the directory      directory::data_dir
//!   FORMAT        the format version of the directory          directory::format
//!   IDENTITY      the cluster ID and the node ID               directory::identity
//!   CLAIM         the claims of the node's recent starts       directory::claim
//!   JOINING       present until the node is a member           directory::joining
//!   RESTORED      the initial cluster of a restore             directory::restored
//!   TAKEOVER      the progress of a takeover from etcd         directory::takeover
//!   CHANGEOVER    where etcd's log ended at that takeover      directory::takeover
//!   FAULT         one byte for each crash by a fault signal    directory::fault_mark
//!   STOPPED       the state's checksum at a clean shutdown     stopped
//!   DISTRUSTED    present while the state is untrusted         repair
//!   PEERS         the last known addresses of the members      repair
//!   log/          segments of log entries, and the vote        log
//!   state/        one LMDB environment per epoch, and CURRENT  state
//!   snapshots/    temporary snapshot files                     snapshot
//!   incoming/     snapshot files that are being received       snapshot
//! ```
//!
//! The log and the state are stored separately, so that a sync of the log never waits for the
//! state. A write is acknowledged once it is durable in the log. The state on disk may lag behind,
//! because a restart replays the log. Therefore the log is never purged beyond the last entry that
//! is durable in the state.
//!
//! Imports go in one direction. From the bottom up, the modules are `layout` and `pages` (record
//! and page formats), `directory`, `snapshot`, `log` and `state`. Above them are the modules that
//! use both log and state: `repair`, `stopped`, `newer`, `migrate`, `contents`, `detached` and
//! `salvage`. `tests/layers/module_order.rs` has the whole order.
//!
//! A failed write or sync is fatal, because the contents of the disk are unknown until a new
//! process reads them. The store reports the failure to its [`FatalSink`] and rejects all later
//! operations. The node stops, and a restart recovers.

#[cfg(feature = "archive")]
pub mod archive;
pub(crate) mod available_memory;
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
mod last_close;
pub(crate) mod layout;
pub mod log;
pub mod migrate;
pub(crate) mod names;
mod newer;
pub(crate) mod pages;
pub(crate) mod read_ahead;
pub mod repair;
pub mod reserve;
pub mod residency;
pub mod salvage;
pub mod snapshot;
pub mod sole_member;
pub mod state;
pub mod stopped;
pub(crate) mod unused;
pub(crate) mod writeback;

pub use directory::{DataDir, Identity, Joining, StartedClaim};
pub use error::{SnapshotError, StorageError};
pub use fatal::{FatalSink, FatalWatch};
pub use hooks::{NoHooks, StorageHooks};
pub use log::{LogOptions, LogReader, LogStats, LogStore, LostRecord};
pub use salvage::{Salvaged, save_from_directory};
pub use snapshot::{SnapshotFile, SnapshotHeader};
pub use state::{DefragmentError, StateOptions, StateStats, StateStore, View};
