//! A single watch: its range, its filters and its position.
//!
//! A watch holds no events, only a bounded list of the revisions that touched its keys. If its
//! caller is slow, it reads the history from its position, like a watch that starts in the past.
//!
//! The *hub* (`WatchHub`) dispatches the node's changes to all its watches. It does so by recording
//! each revision in the watches whose keys it changed.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use tokio::sync::Notify;

use crate::failpoint::{Fault, planted};
use crate::sync::{Mutex, MutexGuard};
use crate::types::{CreateWatch, KeyRange, Principal, Revision, WatchId};

/// A watch that is closed stays in the ready queue, because removing it takes a scan. The queue is
/// scanned once it is longer than twice the number of open watches plus this number.
const CLOSED_MAX: usize = 1_024;

/// How many revisions a watch records before it falls back to reading the history.
const TOUCHED_MAX: usize = 256;

/// A watch on a key range, shared between the hub and its caller.
pub(crate) struct Watch {
    pub(crate) id: WatchId,
    pub(crate) range: KeyRange,
    pub(crate) prev_kv: bool,
    pub(crate) skip_puts: bool,
    pub(crate) skip_deletes: bool,
    /// Its offset in the list of the `WatchIndex` that holds it, so that it can be removed without
    /// a search. Only the index changes it.
    pub(super) slot: AtomicUsize,
    /// The compact revision when the watch was created. Later compactions do not cancel it while
    /// the history is still stored.
    pub(crate) compacted_at_start: AtomicU64,
    progress: Mutex<Progress>,
    /// The queue that it joins when it has events to deliver.
    ready: Arc<ReadyWatches>,
}

/// The position of a watch.
#[derive(Debug)]
pub(super) enum Position {
    /// The watch is in sync: it has delivered everything that the hub has dispatched, except for
    /// these revisions.
    InSync(VecDeque<u64>),
    /// The watch is behind: it must read the history, starting with this change.
    Behind(Revision),
}

#[derive(Debug)]
struct Progress {
    position: Position,
    /// Changes before this main revision are ignored.
    start: u64,
    /// The last main revision that touched the watch. Its caller may already have taken it.
    last_touched: u64,
    /// Whether the watch is in the ready queue.
    is_queued: bool,
}

/// One caller's watches that have events to deliver, in the order in which they became ready.
#[derive(Default)]
pub(crate) struct ReadyWatches {
    /// The user that owns them.
    pub(crate) user: Principal,
    queue: Mutex<VecDeque<Arc<Watch>>>,
    pub(crate) notify: Notify,
}

impl ReadyWatches {
    /// Creates the queue for one caller.
    pub(crate) fn of(user: Principal) -> Self {
        Self { user, ..Self::default() }
    }

    /// Removes and returns the next ready watch.
    pub(crate) fn take(&self) -> Option<Arc<Watch>> {
        let watch = self.queue.lock().pop_front()?;
        watch.progress().is_queued = false;
        Some(watch)
    }

    /// Returns whether no watch has events to deliver.
    pub(crate) fn is_empty(&self) -> bool {
        self.queue.lock().is_empty()
    }

    /// Drops the watches that were closed while queued, if there are many. `watches` is the number
    /// of open watches.
    pub(crate) fn forget_closed(&self, watches: usize, is_known: impl Fn(&Arc<Watch>) -> bool) {
        let mut queue = self.queue.lock();
        if queue.len() > 2 * watches + CLOSED_MAX {
            queue.retain(is_known);
        }
    }

    fn put(&self, watch: Arc<Watch>) {
        self.queue.lock().push_back(watch);
        self.notify.notify_one();
    }
}

impl Watch {
    /// Creates a watch that is in sync, and so receives the changes from its start revision that
    /// the hub has yet to dispatch.
    pub(super) fn new(create: CreateWatch, ready: Arc<ReadyWatches>) -> Arc<Self> {
        let CreateWatch { id, range, start_revision, prev_kv, skip_puts, skip_deletes } = create;
        let position = Position::InSync(VecDeque::new());
        let progress =
            Progress { position, start: start_revision, last_touched: 0, is_queued: false };
        let slot = AtomicUsize::new(0);
        Arc::new(Self {
            id,
            range,
            prev_kv,
            skip_puts,
            skip_deletes,
            slot,
            compacted_at_start: AtomicU64::new(u64::MAX),
            progress: Mutex::new(progress),
            ready,
        })
    }

    fn progress(&self) -> MutexGuard<'_, Progress> {
        self.progress.lock()
    }

    /// Records that a main revision changed a key in the range. Calls must be in revision order.
    /// Only the first call for a revision counts.
    pub(super) fn touch(self: &Arc<Self>, revision: u64) {
        let mut progress = self.progress();
        debug_assert!(revision >= progress.last_touched, "revisions are dispatched in order");
        let is_known = match &progress.position {
            Position::InSync(touched) if planted(Fault::RevisionDeliveredTwice) => {
                touched.back() == Some(&revision)
            }
            _ => revision == progress.last_touched,
        };
        if is_known || revision < progress.start {
            return;
        }
        progress.last_touched = revision;
        if let Position::InSync(touched) = &mut progress.position {
            touched.push_back(revision);
            if touched.len() > TOUCHED_MAX {
                let first = touched.front().copied().unwrap_or(revision);
                progress.position = Position::Behind(Revision::new(first, 0));
            }
        }
        self.queue(progress);
    }

    /// Makes the watch read the history from `from`, unless it is already further behind.
    pub(crate) fn fall_behind(self: &Arc<Self>, from: Revision) {
        let mut progress = self.progress();
        let from = match &progress.position {
            Position::Behind(earlier) => from.min(*earlier),
            Position::InSync(touched) => {
                touched.front().map_or(from, |first| from.min(Revision::new(*first, 0)))
            }
        };
        progress.position = Position::Behind(from.max(Revision::new(progress.start, 0)));
        self.queue(progress);
    }

    /// Undoes [`next_touched`](Self::next_touched) for a revision that was not delivered.
    pub(crate) fn put_back(self: &Arc<Self>, revision: u64) {
        let mut progress = self.progress();
        match &mut progress.position {
            Position::InSync(touched) => touched.push_front(revision),
            Position::Behind(from) => *from = Revision::new(revision, 0).min(*from),
        }
        self.queue(progress);
    }

    /// Queues the watch again, because it has more to deliver.
    pub(crate) fn stay_ready(self: &Arc<Self>) {
        self.queue(self.progress());
    }

    fn queue(self: &Arc<Self>, mut progress: MutexGuard<'_, Progress>) {
        if !progress.is_queued {
            progress.is_queued = true;
            drop(progress);
            self.ready.put(Arc::clone(self));
        }
    }

    /// Returns the user that owns the watch.
    pub(super) fn user(&self) -> &Principal {
        &self.ready.user
    }

    /// Returns where the watch continues in the history, or `None` if it is in sync.
    pub(crate) fn behind(&self) -> Option<Revision> {
        match &self.progress().position {
            Position::Behind(from) => Some(*from),
            Position::InSync(_) => None,
        }
    }

    /// Returns the next main revision to deliver, or `None` if there is nothing to deliver.
    pub(super) fn next_revision(&self) -> Option<u64> {
        match &self.progress().position {
            Position::Behind(from) => Some(from.main),
            Position::InSync(touched) => touched.front().copied(),
        }
    }

    /// Records that the watch has delivered the history before `next`.
    pub(crate) fn read_to(&self, next: Revision) {
        self.progress().position = Position::Behind(next);
    }

    /// Marks the watch as in sync. The caller holds the hub's lock, so nothing new is dispatched
    /// meanwhile.
    pub(super) fn catch_up(&self) {
        self.progress().position = Position::InSync(VecDeque::new());
    }

    /// Returns whether both watches get the same events from any revision.
    pub(crate) fn selects_same(&self, other: &Self) -> bool {
        let options = |it: &Self| {
            let previous_from = it.prev_kv.then(|| it.compacted_at_start.load(Ordering::Relaxed));
            (previous_from, it.skip_puts, it.skip_deletes)
        };
        options(self) == options(other) && self.range == other.range
    }

    /// Returns what [`next_touched`](Self::next_touched) would, without removing it.
    pub(crate) fn first_touched(&self) -> Option<u64> {
        match &self.progress().position {
            Position::InSync(touched) => touched.front().copied(),
            Position::Behind(_) => None,
        }
    }

    /// Removes the revisions up to `last`, if the watch is in sync and its next one is `first`.
    pub(crate) fn take_touched(self: &Arc<Self>, first: u64, last: u64) -> bool {
        let mut progress = self.progress();
        let Position::InSync(touched) = &mut progress.position else { return false };
        if touched.front() != Some(&first) {
            return false;
        }
        touched.drain(..touched.partition_point(|revision| *revision <= last));
        if !touched.is_empty() {
            self.queue(progress);
        }
        true
    }

    /// Removes and returns the next revision that touched the watch. Returns `None` if there is
    /// none, or if the watch is behind.
    pub(crate) fn next_touched(&self) -> Option<u64> {
        match &mut self.progress().position {
            Position::InSync(touched) => touched.pop_front(),
            Position::Behind(_) => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn closed_watches_do_not_accumulate_in_the_ready_queue() {
        let ready = Arc::new(ReadyWatches::default());
        for _ in 0..10 * CLOSED_MAX {
            let create = CreateWatch { start_revision: 1, ..CreateWatch::new(1, KeyRange::all()) };
            Watch::new(create, Arc::clone(&ready)).touch(1);
            ready.forget_closed(0, |_| false);
        }
        assert!(ready.queue.lock().len() <= CLOSED_MAX);
    }

    #[test]
    fn an_unread_watch_keeps_only_its_position() {
        let ready = Arc::new(ReadyWatches::default());
        let create = CreateWatch { start_revision: 5, ..CreateWatch::new(1, KeyRange::all()) };
        let watch = Watch::new(create, Arc::clone(&ready));
        for revision in 2..5 {
            watch.touch(revision);
        }
        assert!(ready.take().is_none(), "its start is not reached");
        for revision in 5..10_000 {
            watch.touch(revision);
            watch.touch(revision);
        }
        assert!(ready.take().is_some());
        assert!(ready.take().is_none(), "it is ready once");
        assert_eq!(watch.behind(), Some(Revision::new(5, 0)));
        watch.fall_behind(Revision::new(9, 0));
        assert_eq!(watch.behind(), Some(Revision::new(5, 0)));
        watch.catch_up();
        watch.touch(10_000);
        assert_eq!((watch.next_touched(), watch.next_touched()), (Some(10_000), None));
    }
}
