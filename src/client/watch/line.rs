//! The one connection that all watches of a client share.
//!
//! A task has it: one call waits for whatever the node has to tell, and another one at a time makes and
//! ends watches. The task lives as long as there are watches.
//!
//! # What must stay true
//! - Whenever a watch is made at a node, it gets a new name there: what is still on its way for the old
//!   one is not for it.
//! - Progress moves on only those watches that stood when the waiting call was sent.
//! - When a call fails, updates may be lost with it. Every watch is then made anew, from where it was.

use std::collections::{HashMap, HashSet, VecDeque};
use std::future::pending;
use std::pin::Pin;
use std::sync::PoisonError;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep, timeout};

use super::changes::Changes;
use super::position::Position;
use super::queue::Writer;
use super::search::Search;
use super::shared::{NewWatch, Refusal};
use crate::client::connection::Connection;
use crate::client::error::Failure;
use crate::client::handle::Client;
use crate::client::retry::backoff;
use crate::entropy;
use crate::rpc::api::{WatchRequest, WatchResponse};
use crate::rpc::transport::call_context;
use crate::types::{CreateWatch, WatchEnd, WatchId, WatchUpdate};

/// How long a node waits for something to tell. Then it says that there is nothing.
const WAIT: Duration = Duration::from_millis(1_500);

/// How long a call may take. A node that is silent for longer is frozen or out of reach.
const PATIENCE_MIN: Duration = Duration::from_millis(3_500);

/// How long a call may take after one that ran out of time, until the watches have caught up: a large
/// response on a thin link is no silence.
const PATIENCE_MAX: Duration = Duration::from_secs(10);

/// The wait before the next connection; doubles up to [`RECONNECT_MAX`].
const RECONNECT_MIN: Duration = Duration::from_millis(10);

/// The longest such wait.
const RECONNECT_MAX: Duration = Duration::from_secs(1);

/// Watches made or ended by one call.
const CHANGED_AT_ONCE: usize = 256;

impl Client {
    /// Hands a watch to the task, which is started if there is none.
    #[expect(clippy::disallowed_methods, reason = "a client has no supervisor")]
    pub(super) fn hand_to_line(&self, watch: NewWatch) {
        let mut line = self.inner.watches.line.lock().unwrap_or_else(PoisonError::into_inner);
        if line.as_ref().is_none_or(mpsc::UnboundedSender::is_closed) {
            let (sender, handed) = mpsc::unbounded_channel();
            tokio::spawn(Line::new(self.clone(), handed).run());
            *line = Some(sender);
        }
        if let Some(line) = line.as_ref() {
            // With the task gone the caller sees that nobody took the watch, and offers it again.
            let _ = line.send(watch);
        }
    }
}

/// A watch of this client.
struct Entry {
    create: CreateWatch,
    reports: bool,
    position: Position,
    writer: Writer,
    /// Taken when the watch stands for the first time.
    started: Option<oneshot::Sender<Result<u64, Refusal>>>,
    /// The first waiting call whose progress holds for it; none while it does not stand.
    since_call: Option<u64>,
    is_stalled: bool,
}

/// How far a node was when it answered a waiting call.
#[derive(Clone, Copy, Default)]
struct Progress {
    call: u64,
    revision: u64,
}

/// Why a call has no response.
struct Unanswered {
    reason: String,
    is_late: bool,
}

/// A call under way.
type Calling = Pin<Box<dyn Future<Output = Result<WatchResponse, Unanswered>> + Send>>;

/// The task's state.
struct Line {
    client: Client,
    handed: mpsc::UnboundedReceiver<NewWatch>,
    watches: HashMap<WatchId, Entry>,
    next_id: WatchId,
    /// Those of the watches that tell of progress.
    reporting: HashSet<WatchId>,
    /// To be made at the node.
    missing: VecDeque<WatchId>,
    /// To be ended there.
    unwanted: Vec<WatchId>,
    /// Waiting calls sent so far.
    calls: u64,
    progress: Progress,
    endpoint: usize,
    failures: u32,
    patience: Duration,
}

impl Line {
    fn new(client: Client, handed: mpsc::UnboundedReceiver<NewWatch>) -> Self {
        Self {
            endpoint: client.inner.pool.preferred(),
            client,
            handed,
            watches: HashMap::new(),
            next_id: 1,
            reporting: HashSet::new(),
            missing: VecDeque::new(),
            unwanted: Vec::new(),
            calls: 0,
            progress: Progress::default(),
            failures: 0,
            patience: PATIENCE_MIN,
        }
    }

    async fn run(mut self) {
        let mut search = Search::new(self.client.inner.pool.len());
        loop {
            let reason = match self.client.inner.pool.connect_apart(self.endpoint).await {
                Ok(connection) => {
                    search.found();
                    match self.serve(&connection).await {
                        Ok(()) => return,
                        Err(reason) => reason,
                    }
                }
                Err(error) => {
                    if let Some(failure) = search.failed(self.endpoint, error.refusal) {
                        self.give_up(&failure);
                    }
                    error.reason
                }
            };
            self.endpoint = self.client.inner.pool.leave(self.endpoint);
            self.interrupted(&reason);
            if self.is_done() {
                return;
            }
            let wait = backoff(RECONNECT_MIN, RECONNECT_MAX, self.failures, entropy::draw());
            self.failures = self.failures.saturating_add(1);
            sleep(wait).await;
        }
    }

    /// Serves the watches over one connection, until there is none left or the connection fails.
    async fn serve(&mut self, connection: &Connection) -> Result<(), String> {
        let client = self.client.clone();
        let (mut changing, mut waiting): (Option<Calling>, Option<Calling>) = (None, None);
        loop {
            let patience = self.patience;
            if changing.is_none() {
                changing = self.next_change().map(|request| call(connection, request, patience));
            }
            if waiting.is_none() && self.stands() {
                self.calls += 1;
                let wait_ms = u64::try_from(WAIT.as_millis()).unwrap_or(u64::MAX);
                let request = WatchRequest { wait_ms, ..Default::default() };
                waiting = Some(call(connection, request, patience));
            }
            tokio::select! {
                response = of(&mut changing) => {
                    changing = None;
                    let response = self.answered(response)?;
                    self.take(response.updates);
                }
                response = of(&mut waiting) => {
                    waiting = None;
                    let response = self.answered(response)?;
                    self.failures = 0;
                    if response.progress_revision.is_some() {
                        self.patience = PATIENCE_MIN;
                    }
                    self.told(response);
                }
                Some(watch) = self.handed.recv() => self.add(watch),
                () = client.inner.watches.changed.notified() => self.look_at_readers(),
            }
            if self.is_done() {
                return Ok(());
            }
        }
    }

    /// Returns the response of a call, or why there is none.
    fn answered(
        &mut self,
        response: Result<WatchResponse, Unanswered>,
    ) -> Result<WatchResponse, String> {
        response.map_err(|Unanswered { reason, is_late }| {
            if is_late {
                self.patience = PATIENCE_MAX;
            }
            reason
        })
    }

    /// Whether a watch stands at the node, as far as is known.
    fn stands(&self) -> bool {
        self.missing.len() < self.watches.len()
    }

    fn add(&mut self, watch: NewWatch) {
        let NewWatch { create, reports, writer, started } = watch;
        if writer.is_closed() {
            // Its caller gave up before anybody could take it.
            return;
        }
        let position = Position::before(create.start_revision);
        self.make(Entry {
            create,
            reports,
            position,
            writer,
            started: Some(started),
            since_call: None,
            is_stalled: false,
        });
    }

    /// Has a watch made at the node, under a new name.
    fn make(&mut self, entry: Entry) {
        let id = self.keep(entry);
        self.missing.push_back(id);
    }

    /// Keeps a watch under a new name.
    fn keep(&mut self, entry: Entry) -> WatchId {
        let id = self.next_id;
        self.next_id += 1;
        if entry.reports {
            self.reporting.insert(id);
        }
        self.watches.insert(id, entry);
        id
    }

    fn remove(&mut self, id: WatchId) -> Option<Entry> {
        self.reporting.remove(&id);
        self.watches.remove(&id)
    }

    /// The next watches to make and to end, if there are any.
    fn next_change(&mut self) -> Option<WatchRequest> {
        let mut create = Vec::new();
        while create.len() < CHANGED_AT_ONCE
            && let Some(id) = self.missing.pop_front()
        {
            if let Some(entry) = self.watches.get_mut(&id) {
                let start_revision = entry.position.resume();
                create.push(CreateWatch { id, start_revision, ..entry.create.clone() });
            }
        }
        let kept = self.unwanted.len().saturating_sub(CHANGED_AT_ONCE);
        let cancel = self.unwanted.split_off(kept);
        let report = self.client.inner.watches.report_asked.swap(false, Ordering::Relaxed);
        let is_needed = report || !create.is_empty() || !cancel.is_empty();
        is_needed.then_some(WatchRequest { create, cancel, wait_ms: 0, report })
    }

    /// What a waiting call brought.
    fn told(&mut self, response: WatchResponse) {
        self.take(response.updates);
        let Some(revision) = response.progress_revision else { return };
        self.progress = Progress { call: self.calls, revision };
        let progress = self.progress;
        for id in &self.reporting {
            let Some(entry) = self.watches.get_mut(id) else { continue };
            if entry.is_covered(progress) && entry.position.told_through() < revision {
                entry.position.reached(revision);
                entry.writer.tell(Changes { events: Vec::new(), revision });
            }
        }
    }

    fn take(&mut self, updates: Vec<WatchUpdate>) {
        for update in updates {
            match update {
                WatchUpdate::Created { id, revision } => self.stands_since(id, revision),
                WatchUpdate::Ended { id, reason } => self.end(id, reason),
                WatchUpdate::Events { id, mut events, is_part } => {
                    let Some(entry) = self.watches.get_mut(&id) else { continue };
                    if entry.is_stalled {
                        continue;
                    }
                    entry.position.take(&mut events, is_part);
                    let revision = entry.position.told_through();
                    if !events.is_empty() && !entry.writer.tell(Changes { events, revision }) {
                        self.stall(id);
                    }
                }
            }
        }
    }

    fn stands_since(&mut self, id: WatchId, revision: u64) {
        let next_call = self.calls + 1;
        let Some(entry) = self.watches.get_mut(&id) else { return };
        entry.position.created(revision);
        entry.since_call = Some(next_call);
        if let Some(started) = entry.started.take() {
            // A caller that has gone is noticed by its queue.
            let _ = started.send(Ok(revision));
        }
    }

    fn end(&mut self, id: WatchId, reason: WatchEnd) {
        let Some(entry) = self.remove(id) else { return };
        match entry.started {
            Some(started) => drop(started.send(Err(Refusal::Ended(reason)))),
            None => entry.writer.end(Failure::WatchEnded(reason)),
        }
    }

    /// Ends the watches that have begun: no endpoint will continue them.
    fn give_up(&mut self, failure: &Failure) {
        for (_, entry) in self.watches.extract_if(|_, entry| entry.started.is_none()) {
            entry.writer.end(failure.clone());
        }
    }

    /// Ends a watch at the node until its reader has caught up.
    fn stall(&mut self, id: WatchId) {
        let Some(entry) = self.watches.get_mut(&id) else { return };
        entry.leave(self.progress);
        entry.is_stalled = true;
        entry.writer.stall();
        self.unwanted.push(id);
        self.go_on_if_read(id);
    }

    fn go_on_if_read(&mut self, id: WatchId) {
        if self.watches.get(&id).is_some_and(|entry| entry.is_stalled && entry.writer.go_on())
            && let Some(entry) = self.remove(id)
        {
            self.make(Entry { is_stalled: false, ..entry });
        }
    }

    /// Ends watches that nobody reads, and goes on with those whose reader has caught up.
    fn look_at_readers(&mut self) {
        let unread = self.watches.iter().filter(|(_, entry)| entry.writer.is_closed());
        let unread: Vec<WatchId> = unread.map(|(id, _)| *id).collect();
        for id in unread {
            self.remove(id);
            self.unwanted.push(id);
        }
        let stalled = self.watches.iter().filter(|(_, entry)| entry.is_stalled);
        let stalled: Vec<WatchId> = stalled.map(|(id, _)| *id).collect();
        for id in stalled {
            self.go_on_if_read(id);
        }
    }

    /// The connection is gone, and what was on its way with it.
    fn interrupted(&mut self, reason: &str) {
        while let Ok(watch) = self.handed.try_recv() {
            self.add(watch);
        }
        self.missing.clear();
        self.unwanted.clear();
        self.reporting.clear();
        for (_, mut entry) in std::mem::take(&mut self.watches) {
            match entry.started.take() {
                // Its caller knows for how long to try.
                Some(started) => drop(started.send(Err(Refusal::Unavailable(reason.to_owned())))),
                None if entry.is_stalled => {
                    self.keep(entry);
                }
                None => {
                    entry.leave(self.progress);
                    self.make(entry);
                }
            }
        }
    }

    /// Whether there is nothing left to do. A watch that is handed over after that starts a new task.
    fn is_done(&mut self) -> bool {
        if !self.watches.is_empty() {
            return false;
        }
        let client = self.client.clone();
        let mut line = client.inner.watches.line.lock().unwrap_or_else(PoisonError::into_inner);
        match self.handed.try_recv() {
            Ok(watch) => self.add(watch),
            Err(_) => *line = None,
        }
        self.watches.is_empty()
    }
}

impl Entry {
    fn is_covered(&self, progress: Progress) -> bool {
        self.since_call.is_some_and(|since| since <= progress.call)
    }

    /// The node does not have the watch any more.
    fn leave(&mut self, progress: Progress) {
        if self.is_covered(progress) {
            self.position.reached(progress.revision);
        }
        self.since_call = None;
    }
}

fn call(connection: &Connection, request: WatchRequest, patience: Duration) -> Calling {
    let store = connection.calls().clone();
    Box::pin(async move {
        let sent = Instant::now();
        let reason = match timeout(patience, store.watch(call_context(patience), request)).await {
            Ok(Ok(Ok(response))) => return Ok(response),
            Ok(Ok(Err(refusal))) => refusal.to_string(),
            Ok(Err(error)) => error.to_string(),
            Err(_elapsed) => format!("no answer within {patience:?}"),
        };
        Err(Unanswered { reason, is_late: sent.elapsed() >= patience })
    })
}

/// The response of a call; never, when there is none.
async fn of(call: &mut Option<Calling>) -> Result<WatchResponse, Unanswered> {
    match call {
        Some(call) => call.await,
        None => pending().await,
    }
}
