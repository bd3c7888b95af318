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
    /// Save a verified snapshot of the whole store to a file, online; or of what a stopped node holds
    Save {
        /// The file; it appears when it is complete. A save that was cut goes on where it was
        file: PathBuf,
        /// Save what the stopped node in this directory holds, all of its log with it, and ask no
        /// cluster: for when a majority is lost for good. Needs as much disk as the node, and leaves
        /// its directory as it is
        #[arg(long, value_name = "DIR")]
        from_data_dir: Option<PathBuf>,
        /// Replace the file if it exists
        #[arg(long)]
        force: bool,
    },
    /// Read a whole snapshot file and say what is in it
    Status {
        /// The file
        file: PathBuf,
    },
    /// Make a snapshot file of a backup that a node has sealed
    Unseal {
        /// The sealed file
        sealed: PathBuf,
        /// The new file
        file: PathBuf,
        /// The key file of the cluster, of the time of the backup
        #[arg(long, value_name = "FILE")]
        cluster_key: PathBuf,
    },
    /// Restore a snapshot beside it, compare the two, and remove what was restored: so that a backup
    /// is known to be one
    Rehearse {
        /// The file, or a directory, of which the newest *.snap is taken
        path: PathBuf,
    },
    /// Make a data directory from a snapshot file: of a new member of its cluster (start it with
    /// serve --join), or with --new-cluster of a new cluster
    Restore(RestoreArguments),
    /// Take the copy of a stopped member's data directory away from that member, so that serve
    /// --join makes it a new one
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
