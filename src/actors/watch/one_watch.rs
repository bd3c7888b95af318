//! One watch: what it wants to hear of, and how far it is.
//!
//! A watch holds no events, only the revisions that touched its keys, and of those a bounded number:
//! one whose caller is slow reads the history from where it is, like one that starts in the past.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize};

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;

use crate::types::{CreateWatch, KeyRange, Principal, Revision, WatchId};

/// How many more watches may stand among the ready ones than twice those that there are.
const ENDED_MAX: usize = 1_024;

/// Revisions that one watch remembers before it reads the history instead.
const TOUCHED_MAX: usize = 256;

/// See the module.
pub(crate) struct Watch {
    pub(crate) id: WatchId,
    pub(crate) range: KeyRange,
    pub(crate) prev_kv: bool,
    pub(crate) skip_puts: bool,
    pub(crate) skip_deletes: bool,
    /// Its place in the list of the index that it stands in; changed by the index alone.
    pub(super) place: AtomicUsize,
    /// The compact revision when it was created. Later compactions do not end it while the history is
    /// still stored.
    pub(crate) compacted_at_start: AtomicU64,
    progress: Mutex<Progress>,
    /// Where it says that it has something to tell.
    ready: Arc<ReadyWatches>,
}

/// How far a watch is.
#[derive(Debug)]
pub(super) enum Position {
    /// Everything up to what the hub has seen was told, but for these revisions.
    Touched(VecDeque<u64>),
    /// It reads the history, from this change on.
    Behind(Revision),
}

#[derive(Debug)]
struct Progress {
    position: Position,
    /// What happened before this main revision is not wanted.
    start: u64,
    /// Whether it stands among the ready ones.
    is_queued: bool,
}

/// The watches of one caller that have something to tell, in the order in which they came to it.
#[derive(Default)]
pub(crate) struct ReadyWatches {
    /// Whose they are.
    pub(crate) user: Principal,
    queue: Mutex<VecDeque<Arc<Watch>>>,
    pub(crate) came: Notify,
}

impl ReadyWatches {
    /// For the watches of one caller.
    pub(crate) fn of(user: Principal) -> Self {
        Self { user, ..Self::default() }
    }

    /// The next one, which is not ready any more from now on.
    pub(crate) fn take(&self) -> Option<Arc<Watch>> {
        let watch = self.queue.lock().pop_front()?;
        watch.progress().is_queued = false;
        Some(watch)
    }

    /// Whether none has anything to tell.
    pub(crate) fn is_empty(&self) -> bool {
        self.queue.lock().is_empty()
    }

    /// Lets go of watches that ended while they stood here, when these are many. There are `watches`.
    pub(crate) fn forget_ended(&self, watches: usize, is_known: impl Fn(&Arc<Watch>) -> bool) {
        let mut queue = self.queue.lock();
        if queue.len() > 2 * watches + ENDED_MAX {
            queue.retain(is_known);
        }
    }

    fn put(&self, watch: Arc<Watch>) {
        self.queue.lock().push_back(watch);
        self.came.notify_one();
    }
}

impl Watch {
    /// A watch that hears of everything from its start on that the hub has not seen yet.
    pub(super) fn new(create: CreateWatch, ready: Arc<ReadyWatches>) -> Arc<Self> {
        let CreateWatch { id, range, start_revision, prev_kv, skip_puts, skip_deletes } = create;
        let position = Position::Touched(VecDeque::new());
        let progress = Mutex::new(Progress { position, start: start_revision, is_queued: false });
        let place = AtomicUsize::new(0);
        Arc::new(Self {
            id,
            range,
            prev_kv,
            skip_puts,
            skip_deletes,
            place,
            compacted_at_start: AtomicU64::new(u64::MAX),
            progress,
            ready,
        })
    }

    fn progress(&self) -> MutexGuard<'_, Progress> {
        self.progress.lock()
    }

    /// A main revision changed a key of its range. Called in the order of revisions.
    pub(super) fn touch(self: &Arc<Self>, revision: u64) {
        let mut progress = self.progress();
        if revision < progress.start {
            return;
        }
        if let Position::Touched(touched) = &mut progress.position {
            if touched.back() == Some(&revision) {
                return;
            }
            touched.push_back(revision);
            if touched.len() > TOUCHED_MAX {
                let first = touched.front().copied().unwrap_or(revision);
                progress.position = Position::Behind(Revision::new(first, 0));
            }
        }
        self.queue(progress);
    }

    /// It reads the history from `from` on, unless it is further back already.
    pub(crate) fn fall_behind(self: &Arc<Self>, from: Revision) {
        let mut progress = self.progress();
        let from = match &progress.position {
            Position::Behind(earlier) => from.min(*earlier),
            Position::Touched(touched) => {
                touched.front().map_or(from, |first| from.min(Revision::new(*first, 0)))
            }
        };
        progress.position = Position::Behind(from.max(Revision::new(progress.start, 0)));
        self.queue(progress);
    }

    /// There is more to tell.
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

    /// Whose it is.
    pub(super) fn user(&self) -> &Principal {
        &self.ready.user
    }

    /// Where its history goes on; none when it is not behind.
    pub(crate) fn behind(&self) -> Option<Revision> {
        match &self.progress().position {
            Position::Behind(from) => Some(*from),
            Position::Touched(_) => None,
        }
    }

    /// The next main revision that it has to tell; none when it is up to date.
    pub(super) fn next_revision(&self) -> Option<u64> {
        match &self.progress().position {
            Position::Behind(from) => Some(from.main),
            Position::Touched(touched) => touched.front().copied(),
        }
    }

    /// It has told the history up to before `next`.
    pub(crate) fn read_to(&self, next: Revision) {
        self.progress().position = Position::Behind(next);
    }

    /// It has told everything that the hub has seen. Called while the hub sees nothing new.
    pub(super) fn catch_up(&self) {
        self.progress().position = Position::Touched(VecDeque::new());
    }

    /// The next revision that touched it, once; none when there is none, or it is behind.
    pub(crate) fn next_touched(&self) -> Option<u64> {
        match &mut self.progress().position {
            Position::Touched(touched) => touched.pop_front(),
            Position::Behind(_) => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn watches_that_end_without_being_heard_take_no_room() {
        let ready = Arc::new(ReadyWatches::default());
        for _ in 0..10 * ENDED_MAX {
            let create = CreateWatch { start_revision: 1, ..CreateWatch::new(1, KeyRange::all()) };
            Watch::new(create, Arc::clone(&ready)).touch(1);
            ready.forget_ended(0, |_| false);
        }
        assert!(ready.queue.lock().len() <= ENDED_MAX);
    }

    #[test]
    fn a_watch_that_is_not_read_remembers_where_it_was_and_no_more() {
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
