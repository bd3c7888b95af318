//! Replacing the state by a received snapshot.
//!
//! The next epoch's environment is built from the file beside the current one (`fill`), and synced.
//! The file is verified while it is read, and nothing is switched before its last byte was
//! verified. Most of a long history stays in the file at first (`backfill`).
//!
//! Each build uses the directory of the next epoch. So whoever builds, removes or switches to it holds
//! `building` until that is done.
//!
//! The order on the disk: the new epoch is complete and synced; the file is moved to the other
//! snapshots; `CURRENT` points to the new epoch. A crash before the last step leaves the old state,
//! and the next open removes the leftovers. A crash after it leaves the new state with its
//! snapshot. The old epoch is removed last; its views stay readable.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::fill::fill;
use super::load::{Loaded, load};
use crate::clock;
use crate::failpoint::crash_point;
use crate::storage::StorageError;
use crate::storage::environment::Durability;
use crate::storage::layout::meta::{BackfillMark, StateMeta};
use crate::storage::snapshot::SnapshotFile;
use crate::storage::state::records::backfill::{Backfill, BackfillIndex};
use crate::storage::state::records::epoch::EpochDirectory;
use crate::storage::state::records::tables::Tables;
use crate::storage::state::records::write::TableWriter;
use crate::storage::state::shared::space::check_fits;
use crate::storage::state::shared::state_core::PreparedEpoch;
use crate::storage::state::shared::state_core::StateCore;

/// Builds the next epoch from `file` and keeps it for [`install`], which then only switches. Does
/// nothing when that was done already. Blocks.
///
/// # Errors
/// The file is damaged or of another cluster, or its receiver gave it up, or the disk is full: nothing
/// of it stays, and the state is as it was.
pub(crate) fn prepare(core: &StateCore, file: &SnapshotFile) -> Result<(), StorageError> {
    let _building = core.building();
    // Before what is there is removed: it may be what a later transfer has built.
    file.check_wanted()?;
    if core.prepared().as_ref().is_some_and(|prepared| prepared.digest == file.digest()) {
        return Ok(());
    }
    remove_prepared(core, |_| true);
    let started = clock::monotonic();
    let prepared = build_epoch(core, file)?;
    let (bytes, elapsed) = (file.size_bytes(), started.elapsed());
    tracing::info!(bytes, ?elapsed, "built a state from a snapshot");
    *core.prepared() = Some(prepared);
    Ok(())
}

/// Removes the epoch that was prepared from the file with this digest, if it is still there. Blocks.
pub(crate) fn discard_prepared(core: &StateCore, digest: &[u8; 32]) {
    // Installed, most often: then nobody waits for whoever builds something else now.
    if core.prepared().is_none() {
        return;
    }
    let _building = core.building();
    remove_prepared(core, |prepared| prepared == digest);
}

/// Removes the epoch that was prepared, if the digest of its file says that it is not wanted. For
/// whoever holds `building`.
fn remove_prepared(core: &StateCore, is_unwanted: impl Fn(&[u8; 32]) -> bool) {
    let prepared = core.prepared().take_if(|prepared| is_unwanted(&prepared.digest));
    if let Some(PreparedEpoch { epoch, tables, .. }) = prepared {
        drop(tables);
        if let Err(error) = epoch.remove() {
            tracing::warn!(%error, "an unused state is removed at the next start");
        }
    }
}

/// Replaces the state by the one in `file`. The caller keeps everybody from applying. Blocks.
pub(crate) fn install(core: &StateCore, file: &SnapshotFile) -> Result<(), StorageError> {
    let started = clock::monotonic();
    let _building = core.building();
    let prepared = core.prepared().take_if(|prepared| prepared.digest == file.digest());
    let PreparedEpoch { epoch, tables, .. } = match prepared {
        Some(prepared) => prepared,
        None => {
            remove_prepared(core, |_| true);
            build_epoch(core, file)?
        }
    };
    let kept = keep(core, file)?;
    let loaded = load(Arc::clone(&tables), epoch)?;
    tables.damage().tell(Arc::clone(&core.hooks));
    drop(tables);
    crash_point("install.loaded");
    let old_epoch = switch(core, loaded)?;
    if let Err(error) = old_epoch.remove() {
        tracing::warn!(%error, "the old state is removed at the next start");
    }
    core.resume();
    core.hooks.snapshot_installed(kept.size_bytes(), started.elapsed().as_secs_f64());
    Ok(())
}

/// Builds the epoch after the current one; removes it again when that fails. For whoever holds
/// `building`.
fn build_epoch(core: &StateCore, file: &SnapshotFile) -> Result<PreparedEpoch, StorageError> {
    file.check_cluster(core.directory.identity().cluster_id)?;
    let epoch = core.flushing().epoch.next()?;
    let built = build(core, &epoch, file);
    crash_point("install.built");
    match built {
        Ok(tables) => Ok(PreparedEpoch { digest: file.digest(), epoch, tables }),
        Err(error) => {
            epoch.remove()?;
            Err(error)
        }
    }
}

/// Makes a loaded epoch the state, on the disk and in memory. Returns the old one.
fn switch(core: &StateCore, loaded: Loaded) -> Result<EpochDirectory, StorageError> {
    let Loaded { head: mut next, sessions, flush } = loaded;
    // From here on nothing is flushed to the old epoch.
    let mut flushing = core.flushing();
    core.check()?;
    crash_point("install.before_switch");
    // After a failure nobody knows which of them is current.
    flush.epoch.make_current().map_err(|error| core.fail(error))?;
    crash_point("install.after_switch");
    let mut head = core.head_mut();
    next.arrangement = head.arrangement + 1;
    let old_head = std::mem::replace(&mut *head, next);
    let old_sessions = std::mem::replace(&mut *core.sessions.write(), sessions);
    core.unflushed_bytes.store(0, Ordering::Release);
    core.applied.send_replace(head.position.published());
    core.access.send_replace(Arc::clone(&head.access));
    core.durable.send_replace(head.position.applied);
    core.peer_addrs.send_replace(head.peer_addrs());
    core.node_registry.send_replace(Arc::clone(&head.node_registry));
    let deletes = Arc::clone(&head.position.deletes);
    core.deletes.send_modify(|known| known.open = deletes);
    drop(head);
    // Outside the lock: the old environment may be closed by it, and the old tables are long.
    drop((old_head, old_sessions));
    Ok(std::mem::replace(&mut *flushing, flush).epoch)
}

/// Builds and syncs the epoch's environment, with the file beside it when that holds history which
/// is to follow later.
fn build(
    core: &StateCore,
    epoch: &EpochDirectory,
    file: &SnapshotFile,
) -> Result<Arc<Tables>, StorageError> {
    let map_bytes = core.options.map_bytes;
    let tables = Arc::new(Tables::open(&epoch.path(), map_bytes, Durability::OnDemand)?);
    let left = fill(&tables, file, core.options.install_history_bytes, |_, _, _| Ok(true))?;
    let meta = {
        let reader = tables.read()?;
        tables.meta(reader.txn())?
    };
    if !file.header().describes(&meta) {
        return Err(file.contradiction("its position in the log"));
    }
    let backfill = leave_in_file(epoch, &tables, file, left, meta)?;
    TableWriter::repeat_commit(&tables)?;
    tables.environment().sync()?;
    // Closed, to be opened again with every commit synced.
    drop(tables);
    let tables = Tables::open(&epoch.path(), map_bytes, Durability::EveryCommit)?;
    tables.set_backfill(backfill);
    Ok(Arc::new(tables))
}

/// Leaves in the file the history that was not put into the tables: has room reserved for it, so that a full
/// disk shows now, and marks the state as lacking it.
fn leave_in_file(
    epoch: &EpochDirectory,
    tables: &Arc<Tables>,
    file: &SnapshotFile,
    left: BackfillIndex,
    meta: StateMeta,
) -> Result<Option<Arc<Backfill>>, StorageError> {
    let Some(next) = left.first() else { return Ok(None) };
    let records = left.records();
    check_fits(&epoch.path(), left.table_bytes(), left.table_bytes())?;
    tables.environment().reserve(left.table_bytes())?;
    let backfill = Backfill::create(&epoch.backfill_path(), file, left)?;
    let mark = BackfillMark { digest: file.digest(), next, records };
    let mut writer = TableWriter::begin(tables)?;
    writer.write_meta(&StateMeta { backfill: Some(mark), ..meta })?;
    writer.commit()?;
    Ok(Some(Arc::new(backfill)))
}

/// Puts the file among the finished snapshots.
fn keep(core: &StateCore, file: &SnapshotFile) -> Result<SnapshotFile, StorageError> {
    let incoming = core.directory.incoming_path();
    let snapshots = core.directory.snapshots_path();
    let from = match file.path().parent() {
        Some(parent) if parent == incoming || parent == snapshots => file.path().to_owned(),
        _ => copy(core, file)?,
    };
    sync_file(&from)?;
    core.snapshots.put(&from)
}

/// A file from elsewhere is not ours to move.
fn copy(core: &StateCore, file: &SnapshotFile) -> Result<PathBuf, StorageError> {
    let path = core.snapshots.unfinished_path(file.header().last_log_id);
    std::fs::copy(file.path(), &path)
        .map_err(|source| StorageError::io("copy a snapshot to", &path, source))?;
    Ok(path)
}

fn sync_file(path: &Path) -> Result<(), StorageError> {
    std::fs::File::open(path)
        .and_then(|file| file.sync_all())
        .map_err(|source| StorageError::io("sync", path, source))
}
