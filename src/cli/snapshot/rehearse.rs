//! `snapshot rehearse`: restores a backup beside it, and compares what came of it.

use std::fs;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use super::file::tell;
use super::input::{self, KeyArgument};
use crate::cli::failure::CommandError;
use crate::cli::global::Global;
use crate::cli::terminal::Terminal;
use crate::node::{new_member_from, save_from_data_dir};
use crate::storage::SnapshotFile;
use crate::storage::migrate::converted_digest;

const NAME: &str = "rehearsal";
/// Those of scheduled backups, and the usual one of etcdctl's.
const EXTENSIONS: [&str; 3] = ["snap", "sealed", "db"];

/// Restores the snapshot at `path`, or the newest one in that directory. What was restored is removed
/// again.
pub(super) async fn run(
    global: &Global,
    path: &Path,
    key: &KeyArgument,
    terminal: &mut Terminal,
) -> Result<(), CommandError> {
    let path = if path.is_dir() { newest(path)? } else { path.to_owned() };
    let beside = path.parent().filter(|parent| parent.is_dir()).unwrap_or(Path::new("."));
    let file = input::open(&path, key.load()?.as_ref(), beside, terminal)?;
    let directory = path.with_extension(NAME);
    let failed = |source| CommandError::File { path: directory.clone(), source };
    if directory.exists() {
        let directory = directory.display();
        let reason = format!("{directory} exists; delete it unless another rehearsal is running");
        return Err(CommandError::Snapshot(reason));
    }
    fs::DirBuilder::new().mode(0o700).create(&directory).map_err(failed)?;
    let restored = restore(&file, &directory).await;
    fs::remove_dir_all(&directory).map_err(failed)?;
    if restored? != converted_digest(&file)? {
        let reason = "the restored data differs from the snapshot; take another backup";
        return Err(CommandError::Snapshot(reason.to_owned()));
    }
    tell(global, &file, &path, terminal)?;
    if !global.json() {
        terminal.line("restored    yes, with the same contents")?;
    }
    Ok(terminal.flush()?)
}

/// Makes a node's directory of a snapshot, and returns the digest of what that directory contains.
async fn restore(file: &SnapshotFile, directory: &Path) -> Result<[u8; 32], CommandError> {
    let data_dir = directory.join("data");
    new_member_from(file, &data_dir, NAME)?;
    let saved = save_from_data_dir(&data_dir, &directory.join("again")).await?;
    Ok(saved.file.digest())
}

fn newest(directory: &Path) -> Result<PathBuf, CommandError> {
    let failed = |source| CommandError::File { path: directory.to_owned(), source };
    let mut found: Option<(SystemTime, PathBuf)> = None;
    for entry in fs::read_dir(directory).map_err(failed)? {
        let entry = entry.map_err(failed)?;
        let written = entry.metadata().and_then(|data| data.modified()).map_err(failed)?;
        let is_snapshot =
            entry.path().extension().is_some_and(|found| EXTENSIONS.iter().any(|it| found == *it));
        if is_snapshot && found.as_ref().is_none_or(|(newest, _)| written > *newest) {
            found = Some((written, entry.path()));
        }
    }
    found.map(|(_, path)| path).ok_or_else(|| {
        CommandError::Snapshot(format!(
            "no file in {} ends with .snap, .sealed or .db",
            directory.display()
        ))
    })
}
