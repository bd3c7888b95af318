//! `snapshot`: backups of the whole store, and data directories made from them.
//!
//! `save` works online, from any member; the others read files and directories, and need no node.

mod file;
mod rehearse;
mod restore;
mod save;
mod unseal;

use std::path::PathBuf;

use clap::Subcommand;
use rustix::fs::Mode;
use rustix::process::umask;

use super::failure::CommandError;
use super::global::Global;
use super::output::Output;
use super::terminal::Terminal;
use restore::{DetachArguments, RestoreArguments};

/// What to do with snapshots.
#[derive(Debug, Subcommand)]
pub(super) enum SnapshotCommand {
    /// Save a verified snapshot of a running cluster or a stopped node
    Save {
        /// The output file, created once it is complete. An interrupted save resumes
        file: PathBuf,
        /// Read the state and the whole log from this stopped node's data directory, to recover
        /// from permanent quorum loss. Needs as much disk space as the node uses; the directory is
        /// not modified
        #[arg(long, value_name = "DIR")]
        from_data_dir: Option<PathBuf>,
        /// Overwrite the file if it exists
        #[arg(long)]
        force: bool,
    },
    /// Verify a snapshot file and show its metadata
    Status {
        /// The snapshot file
        file: PathBuf,
    },
    /// Decrypt a sealed backup into a snapshot file
    Unseal {
        /// The sealed backup
        sealed: PathBuf,
        /// The output file
        file: PathBuf,
        /// The cluster key file that was in use at the time of the backup
        #[arg(long, value_name = "FILE")]
        cluster_key: PathBuf,
    },
    /// Test a backup: restore it to a temporary directory beside it, compare, and clean up
    Rehearse {
        /// The snapshot file, or a directory whose newest *.snap is used
        path: PathBuf,
    },
    /// Restore a snapshot into a data directory, for a new member (start it with 'serve --join')
    /// or, with --new-cluster, for a new cluster
    Restore(RestoreArguments),
    /// Remove the member identity from a copy of a stopped member's data directory, so that 'serve
    /// --join' adds it as a new member
    Detach(DetachArguments),
}

/// Runs one of them.
pub(super) async fn run(
    global: &Global,
    command: SnapshotCommand,
    terminal: &mut Terminal,
) -> Result<(), CommandError> {
    match command {
        SnapshotCommand::Save { file, from_data_dir, force } => {
            let output = Output::new(&file, force)?;
            match from_data_dir {
                None => save::run(global, &output, terminal).await,
                Some(data_dir) => save::from_data_dir(global, &data_dir, &output, terminal).await,
            }
        }
        SnapshotCommand::Status { file } => file::status(global, &file, terminal),
        SnapshotCommand::Unseal { sealed, file, cluster_key } => {
            unseal::run(global, &sealed, &Output::new(&file, false)?, &cluster_key, terminal)
        }
        SnapshotCommand::Rehearse { path } => rehearse::run(global, &path, terminal).await,
        SnapshotCommand::Restore(arguments) => {
            // As a node does: the directory is for its owner alone.
            umask(Mode::RWXG | Mode::RWXO);
            restore::restore(global, &arguments, terminal)
        }
        SnapshotCommand::Detach(arguments) => restore::detach(global, &arguments, terminal),
    }
}
