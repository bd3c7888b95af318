//! What is said on one stream.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::{BoxFuture, OptionFuture};
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::fragments::cut;
use crate::etcd::Api;
use crate::etcd::api::to_i64;
use crate::etcd::context::Context;
use crate::etcd::convert;
use crate::etcd::failure::Failure;
use crate::etcd::message::Requests;
use crate::etcd::wire::etcdserverpb::watch_create_request::FilterType;
use crate::etcd::wire::etcdserverpb::watch_request::RequestUnion;
use crate::etcd::wire::etcdserverpb::{WatchCreateRequest, WatchRequest, WatchResponse};
use crate::rpc::api;
use crate::service::{Caller, EndsOn, Watcher};
use crate::types::{CreateWatch, KeyRange, RequestError, WatchEnd, WatchEvent, WatchUpdate};

/// About how much is read for one response, in bytes.
const UPDATE_BYTES: usize = 4 * 1_024 * 1_024;

/// How long nothing happens until it is looked whether anybody is to be told so.
const QUIET: Duration = Duration::from_secs(30);

/// The id that means none, or all.
const NO_WATCH: i64 = -1;

/// See the module.
pub(super) struct Conversation {
    api: Arc<Api>,
    /// None: who asks is not known, for this reason.
    watcher: Result<Arc<Watcher>, Failure>,
    caller: Option<Caller>,
    timeout: Duration,
    /// After which time without events a watch is told how far it is, if it asked for that.
    progress_every: Duration,
    send: mpsc::Sender<Result<WatchResponse, Failure>>,
    watches: HashMap<i64, Watching>,
    /// The id for the next watch whose client names none.
    next_id: i64,
    /// Whether the client waits to hear how far all watches are.
    is_progress_asked: bool,
}

/// A watch of the stream.
struct Watching {
    /// The first revision that it is told of.
    from: u64,
    /// The store's revision when it was created. What lies before is told from history.
    created_at: u64,
    /// Whether its id was drawn here, not chosen by the client.
    is_id_drawn: bool,
    takes_fragments: bool,
    wants_progress: bool,
    /// When it was last sent something.
    told: Instant,
}

/// The client has gone.
struct Gone;

/// What the watcher did at a client's request.
enum Done {
    /// It has created a watch with this id, or says why not.
    Created(Watching, i64, Result<Vec<WatchUpdate>, RequestError>),
    /// It has ended the watch with this id.
    Cancelled(i64),
}

/// Something that the watcher does at a client's request.
type Doing = BoxFuture<'static, Done>;

impl Conversation {
    pub(super) fn new(
        api: Arc<Api>,
        context: Context,
        send: mpsc::Sender<Result<WatchResponse, Failure>>,
    ) -> Self {
        // On etcd a watch outlasts the loss of the quorum, and programs rely on that. One that asks
        // for a leader is ended by `interruption`, in the words that it expects.
        let moves_unnoticed = context.resumes_watches && !context.needs_leader;
        let ends_on = if moves_unnoticed { EndsOn::AnyTrouble } else { EndsOn::Lag };
        let watcher = context.caller().map(|caller| api.service.watcher(caller).ending_on(ends_on));
        let watcher = watcher.map(|watcher| watcher.with_whole_revisions(api.held_bytes_max()));
        let watcher = watcher.map(|it| Arc::new(it.skipping_compactions(api.kept_revisions)));
        Self {
            timeout: api.timeout,
            caller: context.caller.ok(),
            progress_every: Duration::from_millis(api.config.progress_interval_ms),
            api,
            watcher,
            send,
            watches: HashMap::new(),
            next_id: 0,
            is_progress_asked: false,
        }
    }

    /// Goes on until the client hangs up or the node stops.
    pub(super) async fn hold(mut self, mut requests: Requests<WatchRequest>) {
        let mut is_open = true;
        let mut doing: OptionFuture<Doing> = None.into();
        let mut is_doing = false;
        let mut updates = self.updates();
        let gone = self.send.clone();
        loop {
            // All of them go on at the same time: the watcher may wait for the one that adds or ends a
            // watch, and that one for the watcher. First things first, so that events follow the
            // creation.
            let said = tokio::select! {
                biased;
                () = gone.closed() => return,
                Some(done) = &mut doing, if is_doing => {
                    is_doing = false;
                    self.on_done(done).await
                }
                request = requests.next(), if is_open && !is_doing => match request {
                    Some(Ok(request)) => match self.on_request(request).await {
                        Ok(Some(begun)) => {
                            (doing, is_doing) = (Some(begun).into(), true);
                            Ok(())
                        }
                        Ok(None) => Ok(()),
                        Err(gone) => Err(gone),
                    },
                    // What comes after a broken request cannot be read.
                    Some(Err(failure)) => self.end(failure).await,
                    None => {
                        is_open = false;
                        Ok(())
                    }
                },
                updated = &mut updates => {
                    let said = self.on_updated(updated).await;
                    updates = self.updates();
                    said
                }
            };
            if said.is_err() {
                return;
            }
        }
    }

    /// The next updates of the watches.
    fn updates(&self) -> BoxFuture<'static, Result<api::WatchResponse, RequestError>> {
        match &self.watcher {
            Ok(watcher) => {
                let (watcher, wait) = (Arc::clone(watcher), QUIET.min(self.progress_every / 4));
                Box::pin(async move { watcher.next(wait, UPDATE_BYTES).await })
            }
            Err(_) => Box::pin(std::future::pending()),
        }
    }

    async fn say(&self, response: WatchResponse) -> Result<(), Gone> {
        self.send.send(Ok(response)).await.map_err(|_| Gone)
    }

    /// Does what can be done at once, and returns what takes the watcher.
    async fn on_request(&mut self, request: WatchRequest) -> Result<Option<Doing>, Gone> {
        match request.request_union {
            Some(RequestUnion::CreateRequest(create)) => self.on_create(create).await,
            Some(RequestUnion::CancelRequest(cancel)) => Ok(self.on_cancel(cancel.watch_id)),
            Some(RequestUnion::ProgressRequest(_)) => {
                if let Ok(watcher) = &self.watcher {
                    self.is_progress_asked = true;
                    watcher.report();
                }
                Ok(None)
            }
            None => Ok(None),
        }
    }

    async fn on_done(&mut self, done: Done) -> Result<(), Gone> {
        match done {
            Done::Created(watching, id, created) => self.on_created(watching, id, created).await,
            Done::Cancelled(watch_id) => {
                let (header, canceled) = (self.api.header_now(), true);
                self.say(WatchResponse { header, watch_id, canceled, ..Default::default() }).await
            }
        }
    }

    async fn on_create(&mut self, create: WatchCreateRequest) -> Result<Option<Doing>, Gone> {
        let watcher = match &self.watcher {
            Ok(watcher) => Arc::clone(watcher),
            Err(failure) => return self.refuse(rpc_error(failure)).await.map(|()| None),
        };
        if create.start_revision < 0 {
            return self.refuse(Failure::COMPACTED.text().to_owned()).await.map(|()| None);
        }
        let is_id_drawn = create.watch_id == 0;
        let id = if is_id_drawn { self.draw_id() } else { create.watch_id };
        if self.watches.contains_key(&id) {
            let reason = Failure::from(WatchEnd::DuplicateId);
            return self.refuse(reason.text().to_owned()).await.map(|()| None);
        }
        let filters: Vec<_> = create.filters().collect();
        let first = if create.key.is_empty() { b"\0".as_slice().into() } else { create.key };
        let request = CreateWatch {
            id: id.cast_unsigned(),
            range: KeyRange { key: first, range_end: create.range_end },
            start_revision: create.start_revision.cast_unsigned(),
            prev_kv: create.prev_kv,
            skip_puts: filters.contains(&FilterType::Noput),
            skip_deletes: filters.contains(&FilterType::Nodelete),
        };
        let watching = Watching {
            from: request.start_revision,
            created_at: 0,
            is_id_drawn,
            takes_fragments: create.fragment,
            wants_progress: create.progress_notify,
            told: Instant::now(),
        };
        let deadline = Instant::now() + self.timeout;
        Ok(Some(Box::pin(async move {
            Done::Created(watching, id, watcher.create(vec![request], deadline).await)
        })))
    }

    /// The next id that no watch of the stream has.
    fn draw_id(&mut self) -> i64 {
        loop {
            let id = self.next_id;
            self.next_id += 1;
            if !self.watches.contains_key(&id) {
                return id;
            }
        }
    }

    async fn on_created(
        &mut self,
        watching: Watching,
        id: i64,
        created: Result<Vec<WatchUpdate>, RequestError>,
    ) -> Result<(), Gone> {
        let created = created.map(|mut created| created.pop());
        match created {
            Ok(Some(WatchUpdate::Ended { reason, .. })) => {
                self.on_refused(&reason).await?;
                // The number of a watch that does not exist is free again.
                if watching.is_id_drawn {
                    self.next_id = id;
                }
                self.refuse(reason_of(reason)).await
            }
            Ok(Some(WatchUpdate::Created { revision, .. })) => {
                let created_at = revision;
                self.watches.insert(id, Watching { created_at, ..watching });
                let header = self.api.header(revision);
                let (watch_id, created) = (id, true);
                self.say(WatchResponse { header, watch_id, created, ..Default::default() }).await
            }
            Ok(Some(WatchUpdate::Events { .. }) | None) => Ok(()),
            Err(error) => self.end(self.api.watcher_failure(error)).await,
        }
    }

    /// Counts a limit. Ends the stream if the client would get the watch after logging in again, which it
    /// does when it opens the next one.
    async fn on_refused(&self, reason: &WatchEnd) -> Result<(), Gone> {
        self.api.note_limit(&reason.clone().into());
        match (reason, &self.caller) {
            (WatchEnd::PermissionDenied { .. }, Some(caller))
                if self.api.must_log_in_again(caller) =>
            {
                self.end(Failure::resumable(&"invalid auth token")).await
            }
            _ => Ok(()),
        }
    }

    /// Says that a watch was not created.
    async fn refuse(&self, cancel_reason: String) -> Result<(), Gone> {
        self.say(WatchResponse {
            header: self.api.header_now(),
            watch_id: NO_WATCH,
            created: true,
            canceled: true,
            cancel_reason,
            ..Default::default()
        })
        .await
    }

    fn on_cancel(&mut self, id: i64) -> Option<Doing> {
        let watcher = Arc::clone(self.watcher.as_ref().ok()?);
        self.watches.remove(&id)?;
        Some(Box::pin(async move {
            watcher.cancel(id.cast_unsigned()).await;
            Done::Cancelled(id)
        }))
    }

    async fn on_updated(
        &mut self,
        updated: Result<api::WatchResponse, RequestError>,
    ) -> Result<(), Gone> {
        let api::WatchResponse { updates, progress_revision } = match updated {
            Ok(response) => response,
            Err(error) => return self.end(self.api.watcher_failure(error)).await,
        };
        for update in updates {
            match update {
                WatchUpdate::Events { id, events, .. } => {
                    self.tell_events(id.cast_signed(), events, progress_revision).await?;
                }
                WatchUpdate::Ended { id, reason } => {
                    self.on_ended(id.cast_signed(), reason).await?;
                }
                WatchUpdate::Created { .. } => {}
            }
        }
        let Some(revision) = progress_revision else { return Ok(()) };
        self.on_progress(revision).await
    }

    /// Tells a watch the events of some whole revisions. `reached`: the revision up to which every
    /// watch knows everything with them, if there is nothing more.
    async fn tell_events(
        &mut self,
        id: i64,
        events: Vec<WatchEvent>,
        reached: Option<u64>,
    ) -> Result<(), Gone> {
        // A watch that was cancelled meanwhile is told nothing more.
        let Some(watching) = self.watches.get_mut(&id) else { return Ok(()) };
        watching.told = Instant::now();
        let last = events.last().map_or(0, |event| event.kv.mod_revision);
        let is_history = last < watching.created_at;
        let revision = reached.filter(|_| is_history).unwrap_or(last);
        let response = WatchResponse {
            header: self.api.header(revision),
            watch_id: id,
            events: events.into_iter().map(convert::event).collect(),
            ..Default::default()
        };
        if !watching.takes_fragments {
            return self.say(response).await;
        }
        for part in cut(response) {
            self.say(part).await?;
        }
        Ok(())
    }

    async fn on_ended(&mut self, id: i64, reason: WatchEnd) -> Result<(), Gone> {
        if self.watches.remove(&id).is_none() {
            return Ok(());
        }
        self.on_refused(&reason).await?;
        let mut response = WatchResponse { watch_id: id, canceled: true, ..Default::default() };
        match reason {
            // Clients look at the revision, and etcd says nothing else.
            WatchEnd::Compacted { compact_revision } => {
                response.header = self.api.header(0);
                response.compact_revision = to_i64(compact_revision);
            }
            other => {
                response.header = self.api.header_now();
                response.cancel_reason = reason_of(other);
            }
        }
        self.say(response).await
    }

    /// Every watch knows everything up to `revision`.
    async fn on_progress(&mut self, revision: u64) -> Result<(), Gone> {
        let header = self.api.header(revision);
        let all_begun = self.watches.values().all(|watching| watching.from <= revision + 1);
        if std::mem::take(&mut self.is_progress_asked) && all_begun && !self.watches.is_empty() {
            let watch_id = NO_WATCH;
            self.say(WatchResponse { header, watch_id, ..Default::default() }).await?;
        }
        let (now, every) = (Instant::now(), self.progress_every);
        let is_due = |watching: &Watching| {
            watching.wants_progress
                && watching.from <= revision + 1
                && now.duration_since(watching.told) >= every
        };
        let due = self.watches.iter_mut().filter(|(_, watching)| is_due(watching));
        let due: Vec<i64> = due.map(|(id, watching)| (watching.told = now, *id).1).collect();
        for watch_id in due {
            self.say(WatchResponse { header, watch_id, ..Default::default() }).await?;
        }
        Ok(())
    }

    /// Ends the stream. Clients watch anew from where each watch was.
    async fn end(&self, failure: Failure) -> Result<(), Gone> {
        // The client may have gone first.
        let _ = self.send.send(Err(failure)).await;
        Err(Gone)
    }
}

/// The text with which etcd refuses a watch. Clients search in it.
fn reason_of(end: WatchEnd) -> String {
    let is_denied = matches!(end, WatchEnd::PermissionDenied { .. });
    let failure = Failure::from(end);
    if is_denied { rpc_error(&failure) } else { failure.text().to_owned() }
}

/// An error as Go prints it.
fn rpc_error(failure: &Failure) -> String {
    format!("rpc error: code = {:?} desc = {}", failure.code(), failure.text())
}
