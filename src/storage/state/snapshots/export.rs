//! Building a snapshot file from the state while reads and writes continue.
//!
//! The file is made from a single LMDB read transaction, which begins after a flush of everything
//! that was applied when the snapshot was requested. It holds exactly the state at the entry that
//! its header names. It takes constant memory, and nobody waits for it.
//!
//! # Reusing an earlier file
//! Most of a state is history, and history changes only by compaction. So when nothing was
//! compacted since an earlier snapshot, its chunks are copied, each of them checked. The versions
//! in that file and those written after it must then be as many as the tables have. During a
//! backfill this is the only way, and it is always possible, because nothing is compacted
//! meanwhile.

use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::ops::Bound;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use std::sync::Arc;

use crate::clock;
use crate::failpoint::crash_point;
use crate::storage::StorageError;
use crate::storage::layout::Table;
use crate::storage::layout::meta::{
    CompactionProgress, LAYOUT_VERSION, META_KEY, StateMeta, decode_meta, is_local,
};
use crate::storage::layout::version::encode_revision;
use crate::storage::snapshot::{
    Draft, RecordCounts, SnapshotFile, SnapshotHeader, SnapshotWriter, data_format,
};
use crate::storage::state::records::checked::Records;
use crate::storage::state::records::tables::TableReader;
use crate::storage::state::shared::space::check_fits;
use crate::storage::state::shared::state_core::StateCore;
use crate::storage::writeback;
use crate::types::Revision;

/// Bytes written at a time.
const WRITE_BUFFER_BYTES: usize = 1 << 20;

/// A file whose history is taken over.
struct Base {
    file: SnapshotFile,
    /// Versions written after it.
    added: u64,
}

/// Writes what is on the disk as a snapshot file, and makes it the current one. Returns the
/// current one when it already is that state, or when a newer one was installed meanwhile. Blocks.
pub(crate) fn export(core: &StateCore) -> Result<SnapshotFile, StorageError> {
    let started = clock::monotonic();
    let reader = core.head().tables.read()?;
    let meta = reader.tables().meta(reader.txn())?;
    if let Some(current) = core.snapshots.current()
        && current.header().last_log_id >= meta.applied
    {
        return Ok(current);
    }
    let mut base = base(core, &reader, &meta)?;
    let header = header(core, &reader, &meta, base.as_ref())?;
    let path = core.snapshots.unfinished_path(header.last_log_id);
    let mut written = write(core, &reader, base.as_ref(), &header, &path);
    if let (Err(error @ StorageError::Snapshot { .. }), None) = (&written, &meta.backfill) {
        // What it should hold, the tables hold as well.
        tracing::warn!(%error, "an earlier snapshot is damaged; one is built without it");
        base = None;
        written = write(core, &reader, None, &header, &path);
    }
    drop(reader);
    core.draft.send_replace(None);
    let size_bytes = written.inspect_err(|_| {
        // A full disk is given its room back; what cannot be removed goes at the next start.
        let _removed = std::fs::remove_file(&path);
    })?;
    crash_point("snapshot.before_rename");
    let file = core.snapshots.put(&path)?;
    crash_point("snapshot.after_rename");
    let elapsed = started.elapsed();
    tracing::info!(bytes = size_bytes, ?elapsed, built_upon = base.is_some(), "wrote a snapshot");
    core.hooks.snapshot_built(size_bytes, elapsed.as_secs_f64());
    Ok(file)
}

/// The file whose history is that of the tables, but for what was written after it; none when there
/// is no such file, or not enough in it to be worth it.
fn base(
    core: &StateCore,
    reader: &TableReader,
    meta: &StateMeta,
) -> Result<Option<Base>, StorageError> {
    let versions = reader.tables().table(Table::History).len(reader.txn())?;
    if let Some(mark) = &meta.backfill {
        let missing = || reader.tables().broken(Table::Meta, "its backlog is not open".into());
        let file = reader.backfill().ok_or_else(missing)?.file().clone();
        let backfilled = file.header().version_count().saturating_sub(mark.records);
        let added =
            versions.saturating_sub(backfilled) + reader.tables().recent().len(reader.txn())?;
        return Ok(Some(Base { file, added }));
    }
    let Some(file) = core.snapshots.current() else { return Ok(None) };
    let header = file.header();
    let Some(added) = versions.checked_sub(header.version_count()) else { return Ok(None) };
    if header.layout_version < LAYOUT_VERSION || added > header.version_count() {
        return Ok(None);
    }
    let nothing_was_taken = match compaction_in(&file) {
        Ok(compaction) => compaction == Some(meta.compaction),
        Err(error) => {
            tracing::warn!(%error, "an earlier snapshot is damaged; one is built without it");
            false
        }
    };
    Ok(nothing_was_taken.then_some(Base { file, added }))
}

/// Where compaction stood when `file` was written.
fn compaction_in(file: &SnapshotFile) -> Result<Option<CompactionProgress>, StorageError> {
    let mut chunks = file.stored_chunks(Table::Meta);
    let mut raw = Vec::new();
    while let Some(chunk) = chunks.next()? {
        let mut records = chunk.records_in(&mut raw).map_err(|source| file.error(source))?;
        while let Some((key, value)) = file.next_record(&mut records)? {
            if key == META_KEY {
                let meta = decode_meta(value);
                let broken = |_| file.contradiction("it does not say where it stands");
                return Ok(Some(meta.map_err(broken)?.compaction));
            }
        }
    }
    Ok(None)
}

/// The `history` records above main revision `revision`, and those that are to come after them.
fn history_after(
    reader: &TableReader,
    revision: u64,
) -> Result<std::iter::Chain<Records<'_>, Records<'_>>, StorageError> {
    let tables = reader.tables();
    let last = encode_revision(Revision::new(revision, u32::MAX));
    let bounds = (Bound::Excluded(&last[..]), Bound::Unbounded);
    let backfilled = tables.table(Table::History).range(reader.txn(), bounds)?;
    let recent = tables.recent().iter(reader.txn())?;
    Ok(backfilled.reading_ahead().chain(recent.reading_ahead()))
}

fn header(
    core: &StateCore,
    reader: &TableReader,
    meta: &StateMeta,
    base: Option<&Base>,
) -> Result<SnapshotHeader, StorageError> {
    let mut records = [0; Table::ALL.len()];
    for table in Table::ALL {
        records[table as usize] = reader.tables().table(table).len(reader.txn())?;
    }
    for record in reader.tables().table(Table::Meta).iter(reader.txn())? {
        records[Table::Meta as usize] -= u64::from(is_local(record?.0));
    }
    if let Some(base) = base {
        records[Table::History as usize] = base.file.header().version_count() + base.added;
    }
    Ok(SnapshotHeader {
        cluster_id: core.directory.identity().cluster_id,
        last_log_id: meta.applied,
        membership_log_id: meta.membership_log_id,
        membership: meta.membership.clone(),
        revision: meta.revision,
        compact_revision: meta.compact_revision,
        layout_version: data_format(reader.tables().node_registry(reader.txn())?.written_format()),
        records: RecordCounts(records),
        hash: meta.hash,
    })
}

fn write(
    core: &StateCore,
    reader: &TableReader,
    base: Option<&Base>,
    header: &SnapshotHeader,
    path: &Path,
) -> Result<u64, StorageError> {
    let failed = |source: io::Error| StorageError::io("write", path, source);
    let tables = reader.tables();
    let output = Output::create(path).map_err(failed)?;
    let draft = Arc::new(Draft::new(File::open(path).map_err(failed)?, header.clone()));
    core.draft.send_replace(Some(Arc::clone(&draft)));
    let output = BufWriter::with_capacity(WRITE_BUFFER_BYTES, output);
    let mut writer = SnapshotWriter::new(output, header).map_err(failed)?;
    for table in Table::ALL {
        if let Some(base) = base.filter(|_| table == Table::History) {
            write_history_upon(&mut writer, reader, base, path)?;
        } else {
            for record in tables.table(table).iter(reader.txn())?.reading_ahead() {
                let (key, value) = record?;
                // The file's history is whole, whether or not the tables' is.
                if !(table == Table::Meta && is_local(key)) {
                    writer.record(table, key, value).map_err(failed)?;
                }
            }
        }
        crash_point("snapshot.in_export");
    }
    let (output, size_bytes, digest) = writer.finish().map_err(failed)?;
    let output = output.into_inner().map_err(|error| failed(error.into_error()))?;
    crash_point("snapshot.before_sync");
    output.file.sync_all().map_err(failed)?;
    draft.digest.get_or_init(|| digest);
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

/// Writes the history of `base` and what was written after it.
fn write_history_upon(
    writer: &mut SnapshotWriter<BufWriter<Output<'_>>>,
    reader: &TableReader,
    base: &Base,
    path: &Path,
) -> Result<(), StorageError> {
    let failed = |source: io::Error| StorageError::io("write", path, source);
    take_over(writer, &base.file, path)?;
    let mut added = 0;
    for record in history_after(reader, base.file.header().revision)? {
        let (key, value) = record?;
        writer.record(Table::History, key, value).map_err(failed)?;
        added += 1;
    }
    if added == base.added {
        Ok(())
    } else {
        Err(base.file.contradiction("its history is not that of the state"))
    }
}

/// Takes over the history of `file`. Chunks that are nearly empty, as the last one of each file may
/// be, are not left to gather from one file to the next.
fn take_over(
    writer: &mut SnapshotWriter<BufWriter<Output<'_>>>,
    file: &SnapshotFile,
    path: &Path,
) -> Result<(), StorageError> {
    let failed = |source: io::Error| StorageError::io("write", path, source);
    let mut chunks = file.stored_chunks(Table::History);
    let (mut raw, mut versions) = (Vec::new(), 0);
    while let Some(chunk) = chunks.next()? {
        versions += u64::from(chunk.records());
        if chunk.is_full_enough() {
            writer.chunk(chunk).map_err(failed)?;
            continue;
        }
        let mut records = chunk.records_in(&mut raw).map_err(|source| file.error(source))?;
        while let Some((key, value)) = file.next_record(&mut records)? {
            writer.record(Table::History, key, value).map_err(failed)?;
        }
    }
    // A damaged head of a chunk may have hidden it and those after it.
    if versions == file.header().version_count() {
        Ok(())
    } else {
        Err(file.contradiction("it has fewer versions than its header says"))
    }
}
