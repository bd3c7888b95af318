//! Where a watch finds its next changes: among the recent events, or in the history.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::Watcher;
use super::telling::{Room, Step, tell, tell_page};
use crate::actors::RaftHandle;
use crate::actors::watch::{Trouble, Watch};
use crate::machine::{self, StateView as _};
use crate::runtime::blocking;
use crate::storage::state::View;
use crate::types::{CreateWatch, RangeRequest, RequestError, Revision, WatchEnd};

impl Watcher {
    /// Returns the revision from which a watch can go on although automatic compaction has passed its
    /// start: it watches one key, which has not changed from before the start until that revision.
    pub(super) fn start_after_compaction(&self, create: &CreateWatch) -> Option<u64> {
        let (raft, kept_revisions) = (&self.backend().raft, self.kept_revisions?);
        if !create.range.is_single() || create.start_revision >= raft.compact_revision() {
            return None;
        }
        let view = raft.view().ok()?;
        let revision = view.compact_revision();
        // A client has asked for any later compaction, and expects the error.
        let is_automatic = view.revision() - revision >= kept_revisions;
        let read =
            RangeRequest { revision, keys_only: true, ..RangeRequest::new(create.range.clone()) };
        let pair = machine::range(&view, &read).ok()?.ok()?.kvs.pop()?;
        (is_automatic && pair.mod_revision < create.start_revision).then_some(revision + 1)
    }

    pub(super) async fn advance(
        &self,
        watch: &Arc<Watch>,
        room: Room,
        to: u64,
    ) -> Result<Step, RequestError> {
        if let Some(from) = watch.behind() {
            return self.read_history(watch, from, to, room).await;
        }
        let (hub, raft) = (&self.backend().watches, &self.backend().raft);
        let Some(revision) = watch.next_touched() else { return Ok(Step::Nothing) };
        watch.stay_ready();
        let Some(events) = hub.recent(revision) else {
            watch.fall_behind(Revision::new(revision, 0));
            return Ok(Step::Nothing);
        };
        let view = if watch.prev_kv { Some(view_for(raft, watch, revision)?) } else { None };
        let told = tell(watch, view.as_ref(), events.iter(), room);
        let told = told.map_err(|error| raft.unreadable(&error))?;
        if let Some(next) = told.next {
            watch.fall_behind(next);
        }
        Ok(told.into())
    }

    /// Reads some of the history, on a thread of its own and not too many at a time.
    async fn read_history(
        &self,
        watch: &Arc<Watch>,
        from: Revision,
        to: u64,
        room: Room,
    ) -> Result<Step, RequestError> {
        let (hub, raft) = (self.backend().watches.clone(), self.backend().raft.clone());
        let seen = hub.seen().min(to);
        if from.main > seen {
            hub.catch_up(watch, from.main - 1);
            return Ok(Step::Nothing);
        }
        let place = self.backend().long_reads.clone().acquire_owned().await;
        let place = place.map_err(|_| Trouble::Stopping)?;
        let watch = Arc::clone(watch);
        let read = blocking(move || {
            let _place = place;
            let view = view_for(&raft, &watch, from.main)?;
            if from.main < view.compact_revision() {
                let compact_revision = raft.compact_revision();
                return Ok(Step::End(WatchEnd::Compacted { compact_revision }));
            }
            let told = tell_page(&view, &watch, from, seen.min(view.settled_revision()), room);
            let told = told.map_err(|error| raft.unreadable(&error))?;
            watch.read_to(told.next.unwrap_or(Revision::new(seen + 1, 0)));
            watch.stay_ready();
            Ok(told.into())
        });
        read.await
    }
}

/// Returns a view for the changes of a watch from main revision `from` on.
fn view_for(raft: &RaftHandle, watch: &Watch, from: u64) -> Result<View, RequestError> {
    let mut view = raft.view()?;
    let oldest = from.saturating_sub(1).max(watch.compacted_at_start.load(Ordering::Relaxed));
    view.reach_back(oldest).map_err(|error| raft.unreadable(&error))?;
    Ok(view)
}
