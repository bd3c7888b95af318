//! Writes an export to a snapshot file: for clients, for backups, and for members that cannot take a
//! stream.

use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use super::export::{Export, Isolation};
use crate::clock;
use crate::failpoint::crash_point;
use crate::storage::snapshot::{SnapshotFile, SnapshotWriter};
use crate::storage::state::shared::space::check_fits;
use crate::storage::state::shared::state_core::StateCore;
use crate::storage::{StorageError, writeback};
use crate::types::snapshot_stream::StreamCursor;

const WRITE_BUFFER_BYTES: usize = 1 << 20;

/// Writes the state on the disk to a file, unless the newest file has that state. Blocks.
pub(crate) fn save(core: &StateCore) -> Result<SnapshotFile, StorageError> {
    match save_export(core, Isolation::Pause) {
        Err(StorageError::ExportOutdated) => save_export(core, Isolation::Transaction),
        saved => saved,
    }
}

fn save_export(core: &StateCore, isolation: Isolation) -> Result<SnapshotFile, StorageError> {
    let (started, export) = (clock::monotonic(), Export::open(core, isolation)?);
    let last = export.header().last_log_id;
    if let Some(current) = core.snapshots.current().filter(|it| it.header().last_log_id >= last) {
        return Ok(current);
    }
    let path = core.snapshots.unfinished_path(last);
    let size_bytes = write(export, &path).inspect_err(|_| {
        // What cannot be removed now is removed at the next start.
        let _removed = std::fs::remove_file(&path);
    })?;
    crash_point("snapshot.before_rename");
    let file = core.snapshots.put(&path)?;
    file.set_hashed();
    crash_point("snapshot.after_rename");
    let elapsed = started.elapsed();
    tracing::info!(bytes = size_bytes, ?elapsed, "wrote a snapshot");
    core.hooks.snapshot_built(size_bytes, elapsed.as_secs_f64());
    Ok(file)
}

fn write(export: Export, path: &Path) -> Result<u64, StorageError> {
    let failed = |source: io::Error| StorageError::io("write", path, source);
    let output =
        BufWriter::with_capacity(WRITE_BUFFER_BYTES, Output::create(path).map_err(failed)?);
    let mut writer = SnapshotWriter::new(output, export.header()).map_err(failed)?;
    let mut cursor = StreamCursor::default();
    while !export.ends_at(&cursor) {
        cursor = export.read(&cursor, &mut |table, key, value| {
            writer.record(table, key, value).map_err(failed)
        })?;
    }
    drop(export);
    let (output, size_bytes, _) = writer.finish().map_err(failed)?;
    let output = output.into_inner().map_err(|error| failed(error.into_error()))?;
    crash_point("snapshot.before_sync");
    output.file.sync_all().map_err(failed)?;
    Ok(size_bytes)
}

/// The file. It is full before the disk is: a flush that finds no room stops the node.
struct Output<'a> {
    path: &'a Path,
    file: File,
    written_bytes: u64,
}

impl<'a> Output<'a> {
    /// Only the node's user may read what everybody has stored.
    fn create(path: &'a Path) -> io::Result<Self> {
        let file =
            File::options().write(true).create(true).truncate(true).mode(0o600).open(path)?;
        Ok(Self { path, file, written_bytes: 0 })
    }
}

impl Write for Output<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let length = bytes.len() as u64;
        check_fits(self.path, length, self.written_bytes + length).map_err(
            |error| match error {
                StorageError::DiskFull { source, .. } => source,
                error => io::Error::other(error),
            },
        )?;
        let written = self.file.write(bytes)?;
        writeback::after_append(&self.file, self.written_bytes, written);
        self.written_bytes += written as u64;
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}
