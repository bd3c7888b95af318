//! The store's handle: opening, reading, waiting, shutting down.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::thread::JoinHandle;
use std::time::Duration;

use tokio::sync::watch;

use super::changes::compaction::count_step;
use super::changes::flusher;
use super::maintenance::defragment::{DefragmentError, await_removal, defragment};
use super::maintenance::scrub;
use super::memory::deletes::StagedDeletes;
use super::options::StateOptions;
use super::read::view::View;
use super::records::epoch::EpochDirectory;
use super::shared::head::Applied;
use super::shared::pins::HistoryPins;
use super::shared::space::{Space, check_fits, measure};
use super::shared::state_core::StateCore;
use super::shared::stats::{StateStats, stats};
use super::snapshots::export::{Export, Isolation};
use super::snapshots::load::load_current;
use super::snapshots::loader::Loader;
use super::snapshots::save::{remove_leftovers, save};
use crate::machine::times::TimeIndex;
use crate::machine::{StateView as _, Visits};
use crate::runtime::blocking;
use crate::storage::directory::is_initialized;
use crate::storage::layout::meta::removable_revision;
use crate::storage::log::LogReader;
use crate::storage::names::DATABASE;
use crate::storage::residency::Residency;
use crate::storage::snapshot::SnapshotFile;
use crate::storage::{DataDir, FatalSink, StorageError, StorageHooks, budget, reserve};
use crate::sync::Mutex;
use crate::types::{
    AccessTables, Defragmented, KeyRange, LeaseId, LogId, NodeId, PeerAddress, StateHash,
    StoreRegistry,
};

/// The state of one node, on disk and in memory. Cheap to clone. Dropping the last handle shuts it
/// down.
#[derive(Clone)]
pub struct StateStore {
    pub(super) core: Arc<StateCore>,
    threads: Arc<BackgroundThreads>,
    loader: Loader,
}

/// Stops the flusher and the scrub when the last handle is dropped.
struct BackgroundThreads {
    core: Arc<StateCore>,
    thread: Mutex<Option<JoinHandle<()>>>,
    scrub: Mutex<Option<JoinHandle<()>>>,
}

impl StateStore {
    /// Opens the state in a data directory, or creates an empty one. Blocks.
    ///
    /// # Errors
    /// The state is unreadable or corrupt, or was written by a newer release.
    pub fn open(
        directory: &DataDir,
        options: StateOptions,
        fatal: FatalSink,
        hooks: Arc<dyn StorageHooks>,
    ) -> Result<Self, StorageError> {
        Self::open_with_log(directory, options, fatal, hooks, None, HistoryPins::default())
    }

    /// Opens the state for a log whose last purged entry has the index `purged`. A state that lacks
    /// that entry has lost a commit, and is rejected as corrupt.
    pub(crate) fn open_with_log(
        directory: &DataDir,
        options: StateOptions,
        fatal: FatalSink,
        hooks: Arc<dyn StorageHooks>,
        purged: Option<u64>,
        pins: HistoryPins,
    ) -> Result<Self, StorageError> {
        let loaded = load_current(directory, &options, &hooks, purged)?;
        // Remove old snapshots only now. If the state does not open, they may be the only copy of
        // the data.
        remove_leftovers(&directory.snapshots_path())?;
        let core = Arc::new(StateCore::new(directory, options, fatal, hooks, pins, loaded));
        measure(&core)?;
        core.resume();
        let thread = Mutex::new(Some(flusher::spawn(Arc::clone(&core))?));
        let scrub = Mutex::new(None);
        let threads = Arc::new(BackgroundThreads { core: Arc::clone(&core), thread, scrub });
        let scrub = scrub::spawn(Arc::clone(&core))?;
        *threads.scrub.lock() = scrub;
        let loader = Loader::new(directory.clone(), core.options().map_bytes);
        Ok(Self { core, threads, loader })
    }

    /// Makes the node distrust the state if the error shows that it is corrupt. Callers pass every
    /// error from a [`View`] or an export to this method.
    pub fn note_damage(&self, error: &StorageError) {
        self.core.note_damage(error);
    }

    /// Returns a view of the current state. Reads may block on the disk. A [`View`] must not be
    /// held for long.
    pub fn view(&self) -> Result<View, StorageError> {
        self.core.view().map(|(view, _)| view)
    }

    /// Returns whether the state is in memory. A task on a worker of the runtime reads keys and
    /// values only through this.
    pub fn residency(&self) -> &Residency {
        self.core.residency()
    }

    /// Returns the current main revision. No view that was created earlier has a later one.
    pub fn revision(&self) -> u64 {
        self.core.head().position.revision
    }

    /// Subscribes to the applied position. It is sent after a batch of entries, so a view may
    /// already be ahead of it.
    pub fn applied(&self) -> watch::Receiver<Applied> {
        self.core.applied()
    }

    /// Returns the state hash after the entry `index`, for comparison with other members. Returns
    /// `None` if the entry is not applied yet or is too old.
    pub fn hash_at(&self, index: u64) -> Option<StateHash> {
        self.core.head().hashes.get(index)
    }

    /// Returns when the recent revisions were proposed.
    pub fn times(&self) -> Arc<TimeIndex> {
        Arc::clone(&self.core.head().position.times)
    }

    /// Subscribes to the last entry that is durable in the state. The log may be purged up to it.
    pub fn durable(&self) -> watch::Receiver<Option<LogId>> {
        self.core.durable()
    }

    /// Returns the members that have published their addresses, as node ID, name with peer address,
    /// and client address.
    pub fn members(&self) -> Vec<(NodeId, PeerAddress, String)> {
        let head = self.core.head();
        let members = head.members.iter();
        members
            .map(|(node, member)| (*node, member.address.clone(), member.client_addr.clone()))
            .collect()
    }

    /// Returns the current users, roles and access keys.
    pub fn current_access(&self) -> Arc<AccessTables> {
        self.core.current_access()
    }

    /// Subscribes to the users, roles and access keys.
    pub fn access(&self) -> watch::Receiver<Arc<AccessTables>> {
        self.core.access()
    }

    /// Returns the addresses that one member has published.
    pub fn member(&self, node: NodeId) -> Option<(PeerAddress, String)> {
        let head = self.core.head();
        let member = head.members.get(&node)?;
        Some((member.address.clone(), member.client_addr.clone()))
    }

    /// Returns the voters in the last applied membership.
    pub fn voters(&self) -> BTreeSet<NodeId> {
        self.core.head().position.membership.membership().voter_ids().collect()
    }

    /// Returns whether a node is a voter or a learner in the last applied membership.
    pub fn is_member(&self, node: NodeId) -> bool {
        self.core.head().position.membership.get_node(&node).is_some()
    }

    /// Returns whether the last applied membership has two voter sets.
    pub fn has_joint_membership(&self) -> bool {
        self.core.head().position.membership.membership().get_joint_config().len() > 1
    }

    /// Subscribes to the peer addresses that the members have published.
    pub fn peer_addrs(&self) -> watch::Receiver<Arc<BTreeMap<NodeId, String>>> {
        self.core.peer_addrs()
    }

    /// Subscribes to the node registry.
    pub fn node_registry(&self) -> watch::Receiver<Arc<StoreRegistry>> {
        self.core.node_registry()
    }

    /// Subscribes to the unfinished staged deletes and the recently finished ones.
    pub fn staged_deletes(&self) -> watch::Receiver<StagedDeletes> {
        self.core.deletes()
    }

    /// How many leases there are.
    pub fn leases(&self) -> usize {
        self.core.sessions().leases.len()
    }

    /// Up to `limit` leases whose deadline is at or before this replicated time, each with its
    /// deadline; the earliest first.
    pub fn due_leases(&self, now_ms: u64, limit: usize) -> Vec<(LeaseId, u64)> {
        self.core.sessions().leases.due(now_ms, limit)
    }

    /// Returns up to `limit` lease IDs above `after`, in ascending order.
    pub fn lease_ids(&self, after: LeaseId, limit: usize) -> Vec<LeaseId> {
        self.core.sessions().leases.ids(after, limit)
    }

    /// Returns the current space usage, including `coming_bytes` of writes in flight. Cheap.
    pub fn space(&self, coming_bytes: u64) -> Space {
        self.core.space(coming_bytes)
    }

    /// Returns what each audit file may take of the disk. The value follows the state's size.
    pub(crate) fn audit_share(&self) -> Arc<AtomicU64> {
        self.core.audit_share()
    }

    /// Requests a flush if the state is near `limit`. Returns whether writes must wait for it.
    pub(crate) fn flush_if_near(&self, used_bytes: u64, limit: u64) -> bool {
        self.core.flush_if_near(used_bytes, limit)
    }

    /// Measures the space again, because other programs use the disk too. Near this member's limit
    /// or `history_limit`, it also counts some of the history, and returns whether more is left to
    /// count.
    ///
    /// # Errors
    /// The disk or the state could not be read.
    pub async fn measure_space(&self, history_limit: u64) -> Result<bool, StorageError> {
        let core = self.core.clone();
        blocking(move || {
            let is_loading =
                EpochDirectory::staging(&core.directory().state_path()).path().exists();
            if is_initialized(core.directory().path()) && !is_loading {
                reserve::ensure_reserved(core.directory().path());
            }
            let space = core.space(0);
            let limit = space.budget.limit.min(history_limit);
            if space.used_bytes >= limit && core.unflushed_bytes() > 0 {
                // Writes should be rejected on the basis of measured pages, not of an estimate.
                core.request_flush();
            }
            let is_counting = budget::is_near(space.stored_bytes, limit) && count_step(&core)?;
            measure(&core).map(|()| is_counting)
        })
        .await
    }

    /// Returns the revision to compact at, if the history must shrink to fit this member's capacity
    /// or `history_limit`. That revision may already be compacted, with its removal still pending.
    pub fn revision_to_compact(&self, history_limit: u64) -> Option<u64> {
        let Space { stored_bytes, history_bytes, budget, .. } = self.space(0);
        let kept =
            budget::history_to_keep(stored_bytes, history_bytes, history_limit, budget.capacity)?;
        let revision = self.core.revision_keeping(kept)?;
        let position = &self.core.head().position;
        Some(removable_revision(revision.min(position.revision), &position.deletes))
    }

    /// Returns how many keys of `ranges` can be deleted before their tombstones take
    /// `growable` bytes, and whether those are all of them. Returns `None` if any delete fits.
    ///
    /// # Errors
    /// The state could not be read.
    pub async fn count_deletable(
        &self,
        ranges: &[KeyRange],
        growable: u64,
    ) -> Result<Option<(u64, bool)>, StorageError> {
        if budget::delete_growth_max(self.space(0).used_bytes) <= growable {
            return Ok(None);
        }
        let core = self.core.clone();
        let ranges = ranges.to_vec();
        blocking(move || {
            let (view, _) = core.view()?;
            let mut keys = 0;
            let mut bytes = 0;
            for range in ranges.iter().filter(|range| !range.is_empty()) {
                view.scan(range, view.revision(), &Visits::unlimited(), &mut |key, _| {
                    bytes += budget::delete_growth(key.len());
                    if bytes > growable {
                        return ControlFlow::Break(());
                    }
                    keys += 1;
                    ControlFlow::Continue(())
                })?;
            }
            Ok(Some((keys, bytes <= growable)))
        })
        .await
    }

    /// Checks that `bytes` of a snapshot fit on the disk. Blocks.
    ///
    /// # Errors
    /// They do not fit.
    pub fn check_space(&self, bytes: u64) -> Result<(), StorageError> {
        check_fits(self.core.directory().path(), bytes, u64::MAX)
    }

    /// Releases the reserve if a snapshot of `bytes` needs it. Returns how much more space to free,
    /// which is 0 if the snapshot can be tried. Blocks.
    pub(crate) fn make_space_for_snapshot(&self, bytes: u64) -> Result<u64, StorageError> {
        reserve::release_for_snapshot(self.core.directory().path(), bytes)
    }

    /// How long the last step of a staged delete took to be applied.
    pub fn last_delete_step(&self) -> Duration {
        self.core.last_delete_step()
    }

    /// Whether compacted history is still being removed from the disk.
    pub fn is_compacting(&self) -> bool {
        self.core.is_compacting()
    }

    /// Returns the last compacted revision.
    pub fn compact_revision(&self) -> u64 {
        self.core.head().position.compact_revision
    }

    /// Returns the pins that delay the removal of compacted history.
    pub fn pins(&self) -> &HistoryPins {
        self.core.pins()
    }

    /// Removes compacted history that is no longer pinned.
    pub fn remove_unpinned(&self) {
        self.core.remove_unpinned();
    }

    /// Returns whether the unflushed changes have reached the size that triggers a flush.
    pub fn is_flusher_behind(&self) -> bool {
        let unflushed = self.core.unflushed_bytes();
        unflushed >= self.core.options().flush_bytes
    }

    /// Makes the scrub verify the log too.
    pub fn include_log_in_scrub(&self, log: LogReader) {
        self.core.set_scrubbed_log(log);
    }

    /// Returns statistics. May block on the disk.
    pub fn stats(&self) -> Result<StateStats, StorageError> {
        stats(&self.core)
    }

    /// Returns a temporary snapshot file. The last one is shared if it is still in use, is intact,
    /// and either is `good_enough` or has everything that is applied.
    ///
    /// # Errors
    /// The file could not be written. It is then removed, and nothing else has changed.
    pub async fn export(
        &self,
        good_enough: impl Fn(&SnapshotFile) -> bool,
    ) -> Result<SnapshotFile, StorageError> {
        let mut last = self.core.lock_export().await;
        let applied = self.core.head().position.applied;
        if let Some(file) = last.upgrade()
            && (good_enough(&file) || file.header().last_log_id >= applied)
            && self.check_snapshot(&file).await
        {
            return Ok(file);
        }
        self.flush().await?;
        let core = self.core.clone();
        blocking(move || save(&core)).await.inspect(|file| *last = file.downgrade())
    }

    /// Opens an export of everything that is applied.
    ///
    /// # Errors
    /// The state cannot be written or read.
    pub async fn open_export(&self) -> Result<Export, StorageError> {
        self.flush().await?;
        let core = self.core.clone();
        blocking(move || Export::open(&core, Isolation::Pause)).await
    }

    /// Returns whether a file from [`export`](Self::export) is still intact.
    pub async fn check_snapshot(&self, file: &SnapshotFile) -> bool {
        let file = file.clone();
        let Err(error) = blocking(move || file.verify_written(file.digest())).await else {
            return true;
        };
        tracing::error!(%error, "a snapshot is damaged; writing another");
        self.core.hooks().snapshot_damaged(&error);
        false
    }

    /// Loads received snapshots.
    pub fn loader(&self) -> &Loader {
        &self.loader
    }

    /// Shrinks the database file to its contents, while reads and writes continue.
    ///
    /// # Errors
    /// See [`DefragmentError`]. The state is unchanged.
    pub async fn defragment(&self) -> Result<Defragmented, DefragmentError> {
        let core = self.core.clone();
        await_removal(&core).await;
        blocking(move || defragment(&core)).await
    }

    /// Calls `action` with the database's file, which is not replaced meanwhile. Blocks.
    pub(crate) fn with_database(&self, action: impl FnOnce(&Path)) {
        let flushing = self.core.flushing();
        action(&flushing.epoch.path().join(DATABASE));
    }

    /// Waits until everything that was applied before the call is durable.
    ///
    /// # Errors
    /// The store failed or was shut down.
    pub async fn flush(&self) -> Result<(), StorageError> {
        self.core.flush_applied().await
    }

    /// Flushes the remaining changes and stops the threads. Blocks. Afterwards reads still work,
    /// but apply is rejected. Further calls do nothing.
    pub fn shutdown(&self) {
        self.threads.shutdown();
    }
}

impl BackgroundThreads {
    fn shutdown(&self) {
        self.core.stop_scrub();
        let scrub = self.scrub.lock().take();
        if let Some(scrub) = scrub {
            // The scrub changes nothing, so its panic can be ignored.
            let _ended = scrub.join();
        }
        self.core.stop_flusher();
        let thread = self.thread.lock().take();
        if let Some(thread) = thread {
            // The thread reports its own panic before it exits.
            let _reported = thread.join();
        }
        // Wait for an epoch switch in progress. No new one can begin.
        drop(self.core.flushing());
    }
}

impl Drop for BackgroundThreads {
    fn drop(&mut self) {
        self.shutdown();
    }
}
