//! `snapshot`: saves backups of the whole store, and restores data directories from them.
//!
//! `save`, `archive` and `prune` work online. The other subcommands read files and directories, and
//! need no running node.

#[cfg(feature = "archive")]
pub(super) mod archive;
mod bump;
mod cleanup;
#[cfg(feature = "etcd")]
mod convert;
mod credentials;
mod file;
mod input;
mod rehearse;
mod restore;
#[cfg(feature = "archive")]
mod revisions;
mod save;
mod stream;
mod unseal;
#[cfg(feature = "archive")]
mod upkeep;
#[cfg(feature = "etcd")]
mod way_back;

use std::env::temp_dir;
use std::path::PathBuf;

use clap::{Args, Subcommand};
use rustix::fs::Mode;
use rustix::process::umask;

use super::failure::CommandError;
use super::global::GlobalOptions;
use super::print::output::Output;
use super::terminal::Terminal;
use crate::types::Refusal;
use input::KeyArgument;
use restore::{DetachArguments, RestoreArguments};

/// The subcommands of `snapshot`.
#[derive(Debug, Subcommand)]
pub(super) enum SnapshotCommand {
    /// Save a verified snapshot of a running cluster or a stopped node
    Save(SaveArguments),
    /// Convert a snapshot file or sealed backup to etcd's format, which Chainfire restores too
    #[cfg(feature = "etcd")]
    Convert {
        /// The snapshot file, sealed backup or archive URL; - for standard input
        snapshot: PathBuf,
        /// The output file, created once it is complete
        file: PathBuf,
        /// Overwrite the file if it exists
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        point: input::RestorePointArguments,
        #[command(flatten)]
        access: convert::AccessArguments,
    },
    /// List the restorable ranges and the gaps of an archive
    #[cfg(feature = "archive")]
    List {
        /// s3://BUCKET/PREFIX or file:///DIRECTORY
        #[arg(value_parser = input::parse_url)]
        url: crate::config::ArchiveUrl,
    },
    /// Have the leader upload a snapshot to the cluster's archive now, and wait for it
    #[cfg(feature = "archive")]
    Archive,
    /// Delete the directories of earlier clusters from a running cluster's archive
    #[cfg(feature = "archive")]
    Prune(upkeep::PruneArguments),
    /// Verify a snapshot file and show its metadata
    Status {
        /// The snapshot file, sealed backup or archive URL; - for standard input
        file: PathBuf,
        #[command(flatten)]
        point: input::RestorePointArguments,

        #[command(flatten)]
        key: KeyArgument,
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
    /// Test a backup by restoring it to a temporary directory and comparing the result with it
    Rehearse {
        /// The snapshot file or sealed backup, a directory whose newest one is used, or an archive URL
        path: PathBuf,
        #[command(flatten)]
        key: KeyArgument,
        /// With --cluster-key: accept an archive that is not sealed, although nothing shows who wrote it
        #[arg(long)]
        allow_unsealed: bool,
    },
    /// Restore a snapshot into a data directory, for a new member (start it with 'serve --join')
    /// or, with --new-cluster or from an archive, for a new cluster
    Restore(RestoreArguments),
    /// Remove the member identity from a copy of a stopped member's data directory, so that 'serve
    /// --join' adds it as a new member
    Detach(DetachArguments),
}

/// The arguments of `snapshot save`.
#[derive(Debug, Args)]
pub(super) struct SaveArguments {
    /// The output file, created once it is complete; - for standard output. An interrupted save to
    /// a file resumes if the store has not changed in the meantime
    file: PathBuf,
    /// Read the state and the whole log from this stopped node's data directory, to recover
    /// from permanent quorum loss. Needs as much disk space as the node uses; the directory is
    /// not modified
    #[arg(long, value_name = "DIR")]
    from_data_dir: Option<PathBuf>,
    /// Save the node's data even if it has lost acknowledged entries or its state is untrusted
    #[arg(long, requires = "from_data_dir")]
    accept_damage: bool,
    /// Overwrite the file if it exists
    #[arg(long)]
    force: bool,
    /// First make the cluster read-only, so that the snapshot has every write. It stays read-only
    #[arg(long, conflicts_with = "from_data_dir")]
    read_only: bool,
    /// The format of the file
    #[cfg(feature = "etcd")]
    #[arg(long, value_enum, default_value_t = Format::Chainfire)]
    format: Format,
    #[cfg(feature = "etcd")]
    #[command(flatten, next_help_heading = "Options for --format etcd")]
    access: convert::AccessArguments,
}

#[cfg(feature = "etcd")]
#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum Format {
    /// For Chainfire
    Chainfire,
    /// For both 'etcdutl snapshot restore' and Chainfire; larger
    Etcd,
}

/// Runs a `snapshot` subcommand.
pub(super) async fn run(
    global: &GlobalOptions,
    command: SnapshotCommand,
    terminal: &mut Terminal,
) -> Result<(), CommandError> {
    match command {
        SnapshotCommand::Save(arguments) if arguments.read_only => {
            Box::pin(save_read_only(global, &arguments, terminal)).await
        }
        SnapshotCommand::Save(arguments) => save(global, &arguments, terminal).await,
        #[cfg(feature = "etcd")]
        SnapshotCommand::Convert { snapshot, file, force, point, access } => {
            let output = Output::new(&file, force)?;
            let options = access.load()?;
            let key = options.cluster_key.as_ref();
            let snapshot =
                input::open_at(&snapshot, &point, key, &output.directory(), terminal).await?;
            let way_back = way_back::WayBack::of(&snapshot)?;
            convert::write(global, &snapshot, way_back, &options, &output, terminal)
        }
        #[cfg(feature = "archive")]
        SnapshotCommand::List { url } => archive::list(global, &url, terminal).await,
        #[cfg(feature = "archive")]
        SnapshotCommand::Archive => Box::pin(upkeep::archive_now(global, terminal)).await,
        #[cfg(feature = "archive")]
        SnapshotCommand::Prune(arguments) => {
            Box::pin(upkeep::prune(global, &arguments, terminal)).await
        }
        SnapshotCommand::Status { file, point, key } => {
            let snapshot =
                input::open_at(&file, &point, key.load()?.as_ref(), &temp_dir(), terminal).await?;
            file::print_summary(global, &snapshot, &file, terminal)
        }
        SnapshotCommand::Unseal { sealed, file, cluster_key } => {
            unseal::run(global, &sealed, &Output::new(&file, false)?, &cluster_key, terminal)
        }
        SnapshotCommand::Rehearse { path, key, allow_unsealed } => {
            let point = input::RestorePointArguments { allow_unsealed, ..Default::default() };
            rehearse::run(global, &path, &point, &key, terminal).await
        }
        SnapshotCommand::Restore(arguments) => {
            // Like a node, give only the owner access to the directory.
            umask(Mode::RWXG | Mode::RWXO);
            restore::restore(global, &arguments, terminal).await
        }
        SnapshotCommand::Detach(arguments) => restore::detach(global, &arguments, terminal),
    }
}

/// Makes the cluster read-only and saves a snapshot. If the save fails, the previous mode is
/// restored.
async fn save_read_only(
    global: &GlobalOptions,
    arguments: &SaveArguments,
    terminal: &mut Terminal,
) -> Result<(), CommandError> {
    let cluster = global.client()?.connect().await?.cluster();
    let was_read_only = cluster.conditions().await?.is_read_only;
    cluster.set_read_only(true).await?;
    terminal.warn(&Refusal::ReadOnly.to_string());
    let saved = save(global, arguments, terminal).await;
    if saved.is_err() && !was_read_only && cluster.set_read_only(false).await.is_ok() {
        terminal.warn("no snapshot was saved, so the cluster accepts writes again");
    }
    saved
}

async fn save(
    global: &GlobalOptions,
    arguments: &SaveArguments,
    terminal: &mut Terminal,
) -> Result<(), CommandError> {
    let output = Output::new(&arguments.file, arguments.force)?;
    #[cfg(feature = "etcd")]
    let options = match arguments.format {
        Format::Etcd => Some(arguments.access.load()?),
        Format::Chainfire if arguments.access.is_given() => {
            let reason = "--cluster-key, --root-password-file and --no-auth require --format etcd";
            return Err(CommandError::Usage(reason.to_owned()));
        }
        Format::Chainfire => None,
    };
    let file = match &arguments.from_data_dir {
        None => save::download(global, &output, terminal).await?,
        Some(data_dir) => {
            save::from_data_dir(data_dir, arguments.accept_damage, &output, terminal).await?
        }
    };
    #[cfg(feature = "etcd")]
    if let Some(options) = options {
        // The file stays open after it is unlinked, so a failed conversion leaves nothing behind.
        save::remove(file.path())?;
        options.cluster_key.iter().try_for_each(|key| input::check_key(&file, key, terminal))?;
        let mut way_back = way_back::WayBack::of(&file)?;
        if let (Some(way_back), None) = (&mut way_back, &arguments.from_data_dir) {
            way_back.ask_members(global).await;
        }
        return convert::write(global, &file, way_back, &options, &output, terminal);
    }
    save::publish(global, &output, &file, terminal)
}
