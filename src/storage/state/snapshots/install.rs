//! Replaces the state by one that was loaded from a snapshot.
//!
//! The staging directory is renamed to a new epoch, and `CURRENT` is pointed at it. A crash before that
//! leaves the old state, and a crash after it the new one. The old epoch is removed last; its views
//! stay readable.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::load::{Loaded, load};
use super::loader::Prepared;
use crate::failpoint::crash_point;
use crate::storage::StorageError;
use crate::storage::environment::Durability;
use crate::storage::state::records::epoch::EpochDirectory;
use crate::storage::state::records::tables::Tables;
use crate::storage::state::shared::state_core::StateCore;

/// Makes `prepared` the state. The caller keeps everybody from applying. Blocks.
pub(crate) fn install(core: &StateCore, prepared: Prepared) -> Result<(), StorageError> {
    let _building = core.building();
    let (started, epoch) = (prepared.started(), prepared.into_epoch()?);
    let tables = Tables::open(&epoch.path(), core.options.map_bytes, Durability::EveryCommit)?;
    let bytes = tables.environment().file_bytes()?;
    let loaded = load(Arc::new(tables), epoch)?;
    loaded.head.tables.damage().tell(Arc::clone(&core.hooks));
    crash_point("install.loaded");
    let old_epoch = switch(core, loaded)?;
    if let Err(error) = old_epoch.remove() {
        tracing::warn!(%error, "the old state is removed at the next start");
    }
    core.resume();
    let elapsed = started.elapsed();
    tracing::info!(bytes, ?elapsed, "installed a snapshot");
    core.hooks.snapshot_installed(bytes, elapsed.as_secs_f64());
    Ok(())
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
