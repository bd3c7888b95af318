//! Verifies a snapshot file and prints its metadata.

use std::path::Path;

use serde::Serialize;

use crate::cli::failure::CommandError;
use crate::cli::global::GlobalOptions;
use crate::cli::terminal::{Progress, Terminal};
use crate::storage::SnapshotFile;

/// Opens the file and verifies all of its contents.
pub(super) fn verified(path: &Path) -> Result<SnapshotFile, CommandError> {
    let file = SnapshotFile::open(path)?;
    verify_during(&file, || ()).map(|()| file)
}

/// Verifies all contents of the file while `load` runs.
pub(super) fn verify_during<T>(
    file: &SnapshotFile,
    load: impl FnOnce() -> T,
) -> Result<T, CommandError> {
    let mut progress = Progress::start("bytes verified", Some(file.file_bytes()));
    let loaded = file.verify_during(|bytes| progress.set(bytes), load)?;
    progress.finish();
    Ok(loaded)
}

/// Prints the metadata of a verified file. `path` is its current location.
pub(super) fn print_summary(
    global: &GlobalOptions,
    file: &SnapshotFile,
    path: &Path,
    terminal: &mut Terminal,
) -> Result<(), CommandError> {
    let shown = SnapshotJson::of(file, path);
    if global.json() {
        terminal.json(&shown)?;
    } else {
        let log = match (shown.last_log_term, shown.last_log_index) {
            (Some(term), Some(index)) => format!("{index} (term {term})"),
            _ => "none".to_owned(),
        };
        terminal.line(format!("cluster     {}", shown.cluster_id))?;
        terminal.line(format!("revision    {}", shown.revision))?;
        terminal.line(format!("compacted   {}", shown.compact_revision))?;
        terminal.line(format!("last entry  {log}"))?;
        terminal.line(format!("keys        {}", shown.keys))?;
        terminal.line(format!("bytes       {}", shown.size_bytes))?;
        terminal.line(format!("sha256      {} (ok)", shown.digest))?;
    }
    Ok(terminal.flush()?)
}

/// A verified snapshot file, as JSON.
#[derive(Debug, Serialize)]
struct SnapshotJson {
    path: String,
    cluster_id: String,
    revision: u64,
    compact_revision: u64,
    last_log_term: Option<u64>,
    last_log_index: Option<u64>,
    keys: u64,
    size_bytes: u64,
    digest: String,
    digest_ok: bool,
}

impl SnapshotJson {
    /// Describes a file that has been fully verified.
    fn of(file: &SnapshotFile, path: &Path) -> Self {
        let header = file.header();
        Self {
            path: path.display().to_string(),
            cluster_id: header.cluster_id.to_string(),
            revision: header.revision,
            compact_revision: header.compact_revision,
            last_log_term: header.last_log_id.map(|log_id| log_id.term),
            last_log_index: header.last_log_id.map(|log_id| log_id.index),
            keys: header.key_count(),
            size_bytes: file.file_bytes(),
            digest: hex(&file.digest()),
            digest_ok: true,
        }
    }
}

/// Formats a digest in hexadecimal.
pub(super) fn hex(digest: &[u8; 32]) -> String {
    crate::auth::hex::encode(digest)
}
