//! The watches of one caller.
//!
//! A caller takes what there is to tell when it wants to: nothing is pushed at it, and what it does
//! not take is no more than a few numbers in memory. Watches that have something to tell take turns.
//!
//! # What must stay true
//! - Each watch is told of every change of its keys that its filters let through, once, in the order
//!   of revisions. A revision that does not fit one update goes on in the next one of the watch,
//!   unless the caller asks for whole revisions.
//! - The right to read is asked again before each update, and whenever users or roles change, also
//!   while the caller does not wait.
//! - A response has a bounded size, whatever was there before each change: it holds one change at
//!   least, and no more than fit.
//! - A caller does not wait on a node that is in trouble (`service::trouble`).
//! - An update that was made and did not reach the caller is lost with all its watches: a caller that
//!   gave up on a call makes them anew, from where each was.

mod reading;
mod telling;
mod whole_revisions;

use std::collections::HashMap;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::sync::{Mutex, watch};
use tokio::time::{Instant, sleep_until};

use super::backend::Backend;
use super::limits::{
    WATCH_RESPONSE_BYTES, WATCH_WAIT_MAX, WATCHES_ENDED_AT_ONCE_MAX, WATCHES_PER_CALLER_MAX,
};
use super::session::Session;
use super::trouble::EndsOn;
use crate::access::Action;
use crate::actors::AuthView;
use crate::actors::watch::{ReadyWatches, Watch};
use crate::machine;
use crate::rpc::api::{WatchRequest, WatchResponse};
use crate::types::import::IN_PROGRESS;
use crate::types::{
    CreateWatch, KeyRange, RangeRequest, RequestError, WatchEnd, WatchId, WatchUpdate,
};
use telling::{Room, Step};
use whole_revisions::WholeRevisions;

/// How long updates are gathered at a time. Meanwhile no watch is added or ended, and one that reads a long
/// history must not keep the others silent.
const TURN_MAX: Duration = Duration::from_millis(100);

/// See the module. Made by [`Session::watcher`].
pub struct Watcher {
    session: Arc<Session>,
    ready: Arc<ReadyWatches>,
    /// Never held while there is nothing to tell: watches are added and ended meanwhile.
    watches: Mutex<Watches>,
    /// Held by the one call that waits: which users and roles the watches were last checked against.
    waiting: Mutex<watch::Receiver<Arc<AuthView>>>,
    /// Whether that call is to answer at once.
    report_asked: AtomicBool,
    ends_on: EndsOn,
    /// How many revisions automatic compaction keeps; none = a watch never skips a compaction.
    kept_revisions: Option<u64>,
    opened: Instant,
}

#[derive(Default)]
struct Watches {
    by_id: HashMap<WatchId, Arc<Watch>>,
    /// Whether updates were being made when the caller gave up.
    is_broken: bool,
    /// Present when no update may end within a revision.
    whole: Option<WholeRevisions>,
}

impl Watches {
    /// The watch whose revision is being joined, and that revision.
    fn pending(&self) -> Option<(Arc<Watch>, u64)> {
        self.whole.as_ref()?.pending()
    }

    /// Whether the watch has not ended.
    fn knows(&self, watch: &Arc<Watch>) -> bool {
        self.by_id.get(&watch.id).is_some_and(|known| Arc::ptr_eq(known, watch))
    }
}

impl Session {
    /// Something to watch with, for this caller.
    pub fn watcher(self: &Arc<Self>) -> Watcher {
        let mut rights = self.backend.auth.watch();
        rights.mark_unchanged();
        Watcher {
            session: Arc::clone(self),
            ready: Arc::new(ReadyWatches::of(self.principal().clone())),
            watches: Mutex::default(),
            waiting: Mutex::new(rights),
            report_asked: AtomicBool::new(false),
            ends_on: EndsOn::AnyTrouble,
            kept_revisions: None,
            opened: Instant::now(),
        }
    }
}

impl Watcher {
    fn backend(&self) -> &Arc<Backend> {
        &self.session.backend
    }

    /// Never splits a revision between updates. A watch ends if its events in one revision exceed
    /// `bytes_max`.
    #[must_use]
    pub fn with_whole_revisions(mut self, bytes_max: usize) -> Self {
        let metrics = self.backend().metrics.clone();
        self.watches.get_mut().whole = Some(WholeRevisions::new(bytes_max, metrics));
        self
    }

    /// Lets a watch of one unchanged key start before an automatic compaction, which keeps this many
    /// revisions.
    #[must_use]
    pub fn skipping_compactions(mut self, kept_revisions: Option<u64>) -> Self {
        self.kept_revisions = kept_revisions;
        self
    }

    /// Sets which trouble fails a wait for updates. Default: any.
    #[must_use]
    pub fn ending_on(mut self, ends_on: EndsOn) -> Self {
        self.ends_on = ends_on;
        self
    }

    /// Does what a caller asks over a connection.
    ///
    /// # Errors
    /// As for [`create`](Self::create) and [`next`](Self::next).
    pub async fn watch(
        &self,
        request: WatchRequest,
        deadline: Instant,
    ) -> Result<WatchResponse, RequestError> {
        let WatchRequest { create, cancel, wait_ms, report } = request;
        if report {
            self.report();
        }
        for id in &cancel {
            self.cancel(*id).await;
        }
        if create.is_empty() && cancel.is_empty() && !report {
            let left = deadline.saturating_duration_since(Instant::now()) / 2;
            let wait = Duration::from_millis(wait_ms).min(WATCH_WAIT_MAX).min(left);
            return self.next(wait, WATCH_RESPONSE_BYTES).await;
        }
        let updates = self.create(create, deadline).await?;
        Ok(WatchResponse { updates, progress_revision: None })
    }

    /// Adds watches, and says of each that it stands or why not, in the order given. One without a
    /// start tells of everything after what was acknowledged before the call.
    ///
    /// # Errors
    /// The node does not know how far the store is. No watch was added.
    pub async fn create(
        &self,
        create: Vec<CreateWatch>,
        deadline: Instant,
    ) -> Result<Vec<WatchUpdate>, RequestError> {
        let may_watch = |create: &CreateWatch| {
            self.session.may(Action::Range(&RangeRequest::new(create.range.clone())))
        };
        // A node that lags may have missed that the caller may.
        if create.iter().any(|create| create.start_revision == 0 || !may_watch(create)) {
            self.backend().raft.read_barrier(deadline).await?;
        } else {
            self.session.catch_up(true, deadline).await?;
        }
        let revision = self.backend().raft.applied_revision();
        let mut watches = self.watches.lock().await;
        Ok(create.into_iter().map(|create| self.add(&mut watches, create, revision)).collect())
    }

    /// Adds one watch. `revision`: the store's, after which a watch without a start begins.
    fn add(&self, watches: &mut Watches, mut create: CreateWatch, revision: u64) -> WatchUpdate {
        let id = create.id;
        if create.start_revision == 0 {
            create.start_revision = revision + 1;
        }
        let compacted = self.backend().raft.compact_revision().min(revision);
        let added = self.check(watches, &create).and_then(|()| {
            let start = self.start_after_compaction(&create);
            create.start_revision = start.unwrap_or(create.start_revision);
            self.backend().watches.add(create, Arc::clone(&self.ready))
        });
        match added {
            Err(reason) => WatchUpdate::Ended { id, reason },
            Ok(watch) => {
                watch.compacted_at_start.store(compacted, Ordering::Relaxed);
                watches.by_id.insert(id, watch);
                WatchUpdate::Created { id, revision }
            }
        }
    }

    /// Has the call that waits answer at once, with how far every watch is.
    pub fn report(&self) {
        self.report_asked.store(true, Ordering::Relaxed);
        self.ready.came.notify_one();
    }

    fn check(&self, watches: &Watches, create: &CreateWatch) -> Result<(), WatchEnd> {
        if watches.by_id.len() >= WATCHES_PER_CALLER_MAX {
            return Err(WatchEnd::TooMany { max: WATCHES_PER_CALLER_MAX as u64 });
        }
        if watches.by_id.contains_key(&create.id) {
            return Err(WatchEnd::DuplicateId);
        }
        if create.range.is_empty() {
            return Err(WatchEnd::EmptyRange);
        }
        machine::validate_range(&RangeRequest::new(create.range.clone()))
            .map_err(|error| WatchEnd::InvalidRange { reason: error.to_string() })?;
        self.check_right(&create.range).map(drop)
    }

    /// Returns the revision of the access tables by which the caller may read a range.
    fn check_right(&self, range: &KeyRange) -> Result<u64, WatchEnd> {
        let request = RangeRequest::new(range.clone());
        let permitted = self.session.permit(None, Action::Range(&request));
        // Not even for an administrator: an import writes some revisions in parts.
        let backend = self.backend();
        if permitted.is_ok() && backend.auth.is_importing() && backend.raft.access().is_importing()
        {
            return Err(WatchEnd::PermissionDenied { reason: IN_PROGRESS.to_owned() });
        }
        permitted.map(|permit| permit.auth_revision).map_err(|error| denied(&error))
    }

    /// Ends a watch. Returns whether there was one.
    pub async fn cancel(&self, id: WatchId) -> bool {
        self.end(&mut *self.watches.lock().await, id)
    }

    fn end(&self, watches: &mut Watches, id: WatchId) -> bool {
        let watch = watches.by_id.remove(&id);
        if let Some(watch) = &watch {
            self.backend().watches.remove(watch);
            if let Some(whole) = &mut watches.whole {
                whole.forget(watch);
            }
            self.ready.forget_ended(watches.by_id.len(), |ready| watches.knows(ready));
        }
        watch.is_some()
    }

    /// The main revision up to which every change was told to every watch; none while there is more
    /// to tell.
    fn progress(&self) -> Option<u64> {
        // Before it is looked whether there is more: what is seen was marked by then.
        let seen = self.backend().watches.seen();
        self.ready.is_empty().then_some(seen)
    }

    /// What there is to tell, about `bytes_max` of it; waits for it until `wait` has passed.
    ///
    /// # Errors
    /// The node is in trouble; the state cannot be read; another call of the caller waits already; or
    /// an earlier call was given up while it took updates: then the watches must be made anew.
    pub async fn next(
        &self,
        wait: Duration,
        bytes_max: usize,
    ) -> Result<WatchResponse, RequestError> {
        let mut rights = self.waiting.try_lock().map_err(|_| RequestError::Invalid {
            reason: "another call of this connection waits for its watches".to_owned(),
        })?;
        let give_up = Instant::now() + wait;
        self.session.catch_up(true, give_up).await?;
        let (mut key_ended, mut has_ended) = (pin!(self.session.key_ended()), false);
        let mut trouble = pin!(Arc::clone(self.backend()).trouble(self.ends_on, self.opened));
        loop {
            let mut watches = self.watches.lock().await;
            if rights.has_changed().unwrap_or(false) {
                rights.mark_unchanged();
                let updates = self.end_without_right(&mut watches);
                if updates.len() == WATCHES_ENDED_AT_ONCE_MAX {
                    // There may be more.
                    rights.mark_changed();
                }
                if !updates.is_empty() {
                    return Ok(WatchResponse { updates, progress_revision: None });
                }
            }
            let updates = self.take(&mut watches, bytes_max).await?;
            // While nobody can add a watch or end one.
            let progress_revision = self.progress();
            drop(watches);
            if !updates.is_empty() || self.report_asked.swap(false, Ordering::Relaxed) {
                return Ok(WatchResponse { updates, progress_revision });
            }
            tokio::select! {
                () = self.ready.came.notified() => {}
                Ok(()) = rights.changed() => rights.mark_changed(),
                () = &mut key_ended, if !has_ended => {
                    has_ended = true;
                    rights.mark_changed();
                }
                trouble = &mut trouble => return Err(trouble.into()),
                () = sleep_until(give_up) => {
                    return Ok(WatchResponse { updates, progress_revision });
                }
            }
        }
    }

    /// Ends watches of keys that the caller may not read any more, some at a time.
    fn end_without_right(&self, watches: &mut Watches) -> Vec<WatchUpdate> {
        let denied: Vec<(WatchId, WatchEnd)> = watches
            .by_id
            .values()
            .filter_map(|watch| Some((watch.id, self.check_right(&watch.range).err()?)))
            .take(WATCHES_ENDED_AT_ONCE_MAX)
            .collect();
        let end = |(id, reason)| {
            self.end(watches, id);
            WatchUpdate::Ended { id, reason }
        };
        denied.into_iter().map(end).collect()
    }

    /// What the ready watches have to tell, in turns.
    async fn take(
        &self,
        watches: &mut Watches,
        bytes_max: usize,
    ) -> Result<Vec<WatchUpdate>, RequestError> {
        if std::mem::replace(&mut watches.is_broken, true) {
            let reason =
                "updates of these watches were lost; watch anew from the last one".to_owned();
            return Err(RequestError::Unavailable { reason });
        }
        let (mut updates, mut room) = (Vec::new(), Room::new(bytes_max));
        let turn_ends = Instant::now() + TURN_MAX;
        while room.is_left() && Instant::now() < turn_ends {
            // A pending watch also stays in the queue, so no progress is reported past it.
            let (watch, step_room, to) = match watches.pending() {
                Some((watch, revision)) => (watch, Room::new(bytes_max), revision),
                None => match self.ready.take() {
                    Some(watch) => (watch, room, u64::MAX),
                    None => break,
                },
            };
            let id = watch.id;
            if !watches.knows(&watch) {
                continue;
            }
            let mut step = self.step(&watch, step_room, to).await?;
            if let Some(whole) = &mut watches.whole {
                step = whole.join(&watch, step);
            }
            match step {
                Step::Nothing => {}
                Step::Full => break,
                Step::Tell(events, is_part) => {
                    room.take_all(&events);
                    updates.push(WatchUpdate::Events { id, events, is_part });
                }
                Step::End(reason) => {
                    self.end(watches, id);
                    room.take_end();
                    updates.push(WatchUpdate::Ended { id, reason });
                }
            }
        }
        if !self.ready.is_empty() {
            // The turn may have ended without an update.
            self.ready.came.notify_one();
        }
        watches.is_broken = false;
        Ok(updates)
    }

    /// Takes a watch a bounded step further, if its caller may read its keys. History is read up
    /// to main revision `to` at most.
    async fn step(&self, watch: &Arc<Watch>, room: Room, to: u64) -> Result<Step, RequestError> {
        let decided_by = match self.check_right(&watch.range) {
            Ok(auth_revision) => auth_revision,
            Err(denied) => return Ok(Step::End(denied)),
        };
        let step = self.advance(watch, room, to).await?;
        if !matches!(step, Step::Tell(..)) {
            return Ok(step);
        }
        // What it tells may have been written after the right was taken away.
        let (backend, request) = (self.backend(), RangeRequest::new(watch.range.clone()));
        let (tables, action) = (backend.raft.access(), Action::Range(&request));
        let still = self.session.asker.decide_again(backend, decided_by, &tables, action);
        Ok(still.map_or_else(|error| Step::End(denied(&error)), |()| step))
    }
}

impl Drop for Watcher {
    fn drop(&mut self) {
        for watch in self.watches.get_mut().by_id.values() {
            self.session.backend.watches.remove(watch);
        }
    }
}

fn denied(error: &RequestError) -> WatchEnd {
    WatchEnd::PermissionDenied { reason: error.to_string() }
}
