//! `keygen`: generates the keys of a new cluster, or rotates those of a running one.

mod members;

use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};

use super::failure::CommandError;
use super::global::GlobalOptions;
use super::terminal::Terminal;
use crate::auth::ClusterKey;
use crate::auth::cluster_key::{CLUSTER_KEY_FILE, RotationStep, is_cluster_name};
use crate::auth::credentials::{DEFAULT_CLUSTER_NAME, ROOT_CREDENTIALS_FILE};
use crate::entropy;

/// The arguments of `keygen`.
#[derive(Clone, Debug, Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub(super) struct KeygenArguments {
    #[command(subcommand)]
    command: Option<KeygenCommand>,
    /// Directory for the cluster key and the root credentials; created if missing
    #[arg(long, value_name = "DIR", required = true)]
    out: Option<PathBuf>,
    /// Cluster name, which clients use as the signing region
    #[arg(long, value_name = "NAME", default_value = DEFAULT_CLUSTER_NAME)]
    cluster_name: String,
}

#[derive(Clone, Debug, Subcommand)]
enum KeygenCommand {
    /// Perform the next of the three steps of a cluster key rotation
    ///
    /// It first checks through --endpoints that every member has taken the previous step.
    Rotate {
        /// The cluster key file
        file: PathBuf,
        /// Proceed without checking the members
        #[arg(long)]
        force: bool,
    },
}

/// Generates or rotates the keys.
pub(super) fn run(
    global: &GlobalOptions,
    arguments: &KeygenArguments,
    terminal: &mut Terminal,
) -> Result<(), CommandError> {
    match (&arguments.command, &arguments.out) {
        (Some(KeygenCommand::Rotate { file, force }), _) => rotate(global, file, *force, terminal),
        (None, Some(out)) => generate(out, &arguments.cluster_name, terminal),
        (None, None) => Err(CommandError::Usage("--out DIR is required".to_owned())),
    }
}

/// Creates `cluster-key.toml` and `root-credentials.toml`.
fn generate(out: &Path, cluster_name: &str, terminal: &mut Terminal) -> Result<(), CommandError> {
    if !is_cluster_name(cluster_name) {
        return Err(CommandError::Usage(
            "invalid cluster name; use at most 64 lower-case letters, digits and dashes".to_owned(),
        ));
    }
    let file = |source| CommandError::File { path: out.to_owned(), source };
    std::fs::create_dir_all(out).map_err(file)?;
    let key = ClusterKey::generate(cluster_name, &mut entropy::source());
    let cluster = out.join(CLUSTER_KEY_FILE);
    let root = out.join(ROOT_CREDENTIALS_FILE);
    // Write the credentials first: without them, nobody could log in to a cluster with this key.
    key.root_credentials().create(&root)?;
    key.create(&cluster).inspect_err(|_| {
        // The credentials are useless without the key. A failure to remove them would only hide the
        // first error.
        let _ = std::fs::remove_file(&root);
    })?;
    for (path, whose) in [(&cluster, "every node"), (&root, "clients")] {
        terminal.line(format!("{}: for {whose}", path.display()))?;
    }
    Ok(terminal.flush()?)
}

/// Performs the next step of the rotation, and prints what to do before the following one.
fn rotate(
    global: &GlobalOptions,
    file: &Path,
    force: bool,
    terminal: &mut Terminal,
) -> Result<(), CommandError> {
    let key = ClusterKey::load(file)?;
    let (next, step) = key.clone().rotated(&mut entropy::source());
    if !force {
        members::check(global, &key, step)?;
    }
    next.replace(file)?;
    let done = match step {
        RotationStep::Announced => "step 1 of 3: new keys are accepted, and not used yet",
        RotationStep::Switched => "step 2 of 3: the new keys are used, and the old ones accepted",
        RotationStep::Finished => "step 3 of 3: the old keys are no longer accepted",
    };
    terminal.line(done)?;
    terminal
        .line(format!("copy {} to every node and restart them, one at a time", file.display()))?;
    let next = match step {
        RotationStep::Announced => {
            "then replace your safe copy, because later backups need the new keys, and run this command again"
        }
        RotationStep::Switched => {
            "when the leader's log says that every secret is sealed under the new master key, run \
             this command again"
        }
        RotationStep::Finished => {
            "then replace your safe copy, because a cluster that is restored with an earlier one accepts \
             the old keys; the file keeps the old master key, only to decrypt earlier data and backups"
        }
    };
    terminal.line(next)?;
    Ok(terminal.flush()?)
}
