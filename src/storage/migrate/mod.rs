//! Readers of old formats, chiefly of storage format 1 (log 1, state layout 1, snapshot header 2).
//!
//! Members of a cluster migrate independently, each at its own position in the log. They converge
//! because converting a state commutes with applying an old entry: `commands` applies the entry by
//! the old rules, and writes what `records` would have produced from the old release's result
//! ([ADR 0040](../../../docs/adr/0040-migration-from-format-1.md)).
//!
//! - `records`: converts one record of the state. Snapshot files are converted while they are read.
//! - `commands`, `sessions`: decode and apply the commands that remain in a migrated log.
//! - `state`, `log`: build and verify the new state and log.
//! - `directory`: the order of the steps on disk.
//! - `log_database`: converts a log of format 2.
//! - `backlog`: completes a state of format 2 or 3 whose history is partly in a snapshot file.

pub(super) mod backlog;
pub(super) mod commands;
mod directory;
#[cfg(fuzzing)]
pub mod fuzzing;
mod log;
mod log_database;
pub(super) mod records;
mod sessions;
mod snapshot;
mod state;

pub(crate) use directory::prepare_directory;
pub(crate) use log_database::convert_log;
pub use snapshot::converted_digest;
