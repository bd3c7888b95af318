//! Removes compacted history when the caller says so, for a state whose pins are permanent.
//!
//! The stored links between versions depend on what had been removed when each was written. The
//! flusher's timing varies, so it cannot do this for states that must be equal byte for byte.

use super::StateStore;
use super::changes::compaction::{compact_step, idle_step_versions};
use super::records::write::TableWriter;
use super::shared::state_core::StateCore;
use crate::runtime::blocking;
use crate::storage::StorageError;

impl StateStore {
    /// Removes all compacted history, pinned or not. Nothing may be applied meanwhile.
    pub(crate) async fn remove_compacted(&self) -> Result<(), StorageError> {
        let core = self.core.clone();
        let compacted = core.head().position.removable_revision();
        if blocking(move || core.flushing().compaction).await.pending(compacted).is_none() {
            return Ok(());
        }
        self.flush().await?;
        let core = self.core.clone();
        blocking(move || remove(&core)).await
    }
}

fn remove(core: &StateCore) -> Result<(), StorageError> {
    let mut flushing = core.flushing();
    let tables = core.head().tables.clone();
    let mut meta = tables.meta(tables.read()?.txn())?;
    while let Some(pending) = flushing.compaction.pending(meta.removable_revision()) {
        let mut writer = TableWriter::begin(&tables)?;
        let versions = idle_step_versions(core.measured_space().budget.growable);
        meta.compaction = compact_step(&mut writer, pending, versions)?;
        writer.write_meta(&meta)?;
        writer.commit()?;
        flushing.compaction = meta.compaction;
    }
    // The freed pages become reusable after one more commit.
    TableWriter::repeat_commit(&tables)?;
    core.note_compaction(flushing.compaction, meta.removable_revision());
    Ok(())
}
