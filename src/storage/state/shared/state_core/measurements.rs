//! Records and reports the state's space usage, timings and counters.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use super::StateCore;
use crate::storage::StorageError;
use crate::storage::budget::{NEGLIGIBLE_PARTS, entries_growth};
use crate::storage::residency::Residency;
use crate::storage::state::shared::history_count::HistoryCount;
use crate::storage::state::shared::space::Space;

/// How far a flush may take the state beyond its limit. It is a small part of the disk's margin.
const OVERSHOOT_MAX: u64 = 1 << 20;

impl StateCore {
    /// Returns the current space usage, including `coming_bytes` of writes in flight. Cheap.
    pub(crate) fn space(&self, coming_bytes: u64) -> Space {
        let space = self.measured.space(self.unflushed_bytes() as u64 + coming_bytes);
        self.flush_if_near(space.used_bytes, space.budget.limit);
        space
    }

    /// Unflushed changes may take several times their estimate on disk, so they are flushed early
    /// near a limit. Returns whether they could take the state well beyond it.
    pub(crate) fn flush_if_near(&self, used_bytes: u64, limit: u64) -> bool {
        let unflushed = self.unflushed_bytes() as u64;
        let left = limit.saturating_sub(used_bytes);
        let is_near = unflushed > (left / 4).max(OVERSHOOT_MAX.min(used_bytes / NEGLIGIBLE_PARTS));
        if is_near {
            self.request_flush();
        }
        is_near && entries_growth(unflushed) > left.saturating_add(OVERSHOOT_MAX.min(limit / 8))
    }

    /// Returns the last measurement, which does not include unflushed changes.
    pub(crate) fn measured_space(&self) -> Space {
        self.measured.space(0)
    }

    /// Stores the result of `measure`. Measurements run one at a time, so an older one never
    /// replaces a newer one.
    pub(crate) fn update_space(
        &self,
        measure: impl FnOnce(&mut HistoryCount) -> Result<Space, StorageError>,
    ) -> Result<(), StorageError> {
        let mut history = self.measured.history.lock();
        let space = measure(&mut history)?;
        *self.measured.last.lock() = space;
        self.measured.audit_share.store(space.budget.audit_share, Relaxed);
        Ok(())
    }

    /// Returns the audit files' share of the disk, which each measurement updates.
    pub(crate) fn audit_share(&self) -> Arc<AtomicU64> {
        Arc::clone(&self.measured.audit_share)
    }

    /// Returns a copy of the history count, so that it can be advanced without a lock.
    pub(crate) fn history_count(&self) -> HistoryCount {
        self.measured.history.lock().clone()
    }

    /// Replaces the history count with an advanced copy.
    pub(crate) fn set_history_count(&self, count: HistoryCount) {
        *self.measured.history.lock() = count;
    }

    /// Returns the first revision at which a compaction leaves at most `kept_bytes` of history.
    /// Returns `None` if none is known, or instead of waiting for a measurement in progress.
    pub(crate) fn revision_keeping(&self, kept_bytes: u64) -> Option<u64> {
        self.measured.history.try_lock()?.revision_keeping(kept_bytes)
    }

    /// Returns whether recent accesses found their pages in memory.
    pub(crate) fn residency(&self) -> &Residency {
        &self.residency
    }

    /// Records how long a step of a staged delete took to apply.
    pub(crate) fn record_delete_step(&self, took: Duration) {
        self.delete_step_us.store(u64::try_from(took.as_micros()).unwrap_or(u64::MAX), Relaxed);
    }

    /// Returns how long the last step of a staged delete took to apply.
    pub(crate) fn last_delete_step(&self) -> Duration {
        Duration::from_micros(self.delete_step_us.load(Relaxed))
    }

    /// Returns the number of open views.
    pub(crate) fn open_views(&self) -> usize {
        self.open_views.used()
    }

    /// Returns the number of keys put since startup.
    pub(crate) fn keys_put(&self) -> u64 {
        self.keys_put.load(Relaxed)
    }

    /// Returns the number of keys deleted since startup.
    pub(crate) fn keys_deleted(&self) -> u64 {
        self.keys_deleted.load(Relaxed)
    }
}
