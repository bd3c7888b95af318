//! Watching keys: every change of them, once, in order, from any revision that is not compacted.
//!
//! A [`Watch`] survives what happens to nodes and connections: it goes on elsewhere from where it was.
//! All watches of a client share one connection of their own, so thousands of them cost little.

mod changes;
mod line;
mod list;
mod position;
mod queue;
mod search;
pub(super) mod shared;

use std::time::Duration;

use futures_util::Stream;
use futures_util::stream::try_unfold;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout_at};

use super::call::{Call, Request};
use super::error::{Error, Failure};
use super::handle::Client;
use crate::types::{CreateWatch, KeyRange};
pub use changes::Changes;
pub use list::Listed;
use queue::{Reader, queue};
use shared::{NewWatch, Refusal};

/// How soon a watch that no node took is offered again.
const OFFER_AGAIN: Duration = Duration::from_millis(50);

/// Begins to watch keys; made by [`Client::watch`].
pub type WatchCall = Call<WatchKeys>;

/// What a [`WatchCall`] sends.
#[derive(Clone, Debug)]
pub struct WatchKeys {
    create: CreateWatch,
    reports: bool,
}

impl WatchKeys {
    pub(super) fn new(range: KeyRange) -> Self {
        Self { create: CreateWatch::new(0, range), reports: false }
    }
}

impl WatchCall {
    /// Tells of changes from this main revision on, which may lie ahead. Default 0 = of everything
    /// that comes after the call.
    pub fn from_revision(mut self, revision: u64) -> Self {
        self.request.create.start_revision = revision;
        self
    }

    /// Tells with each change what was there before, if that is not compacted.
    pub fn prev_kv(mut self) -> Self {
        self.request.create.prev_kv = true;
        self
    }

    /// Leaves puts out.
    pub fn skip_puts(mut self) -> Self {
        self.request.create.skip_puts = true;
        self
    }

    /// Leaves deletes out.
    pub fn skip_deletes(mut self) -> Self {
        self.request.create.skip_deletes = true;
        self
    }

    /// Tells now and then how far the store is when nothing changed: [`Changes`] without events.
    pub fn progress(mut self) -> Self {
        self.request.reports = true;
        self
    }
}

/// The changes of some keys. Dropping it ends the watch.
#[derive(Debug)]
pub struct Watch {
    client: Client,
    changes: Reader,
    end: Option<Failure>,
    revision: u64,
}

impl Watch {
    /// Waits for the next changes. Waiting may be given up and begun again.
    ///
    /// # Errors
    /// The watch has ended: what it should tell was compacted, or the right to read was taken away.
    /// [`Failure::Refused`] says that the endpoints now belong to another cluster, as after a restore:
    /// list the keys again with a new client. What else befalls nodes and connections is no error: the
    /// watch goes on at another one.
    pub async fn next(&mut self) -> Result<Changes, Error> {
        match self.changes.read().await {
            Some(Ok((mut changes, is_awaited))) => {
                let events = changes.events.iter_mut();
                self.client
                    .scope
                    .leave(events.flat_map(|it| it.prev_kv.iter_mut().chain([&mut it.kv])));
                if is_awaited {
                    self.client.inner.watches.look();
                }
                self.revision = changes.revision;
                Ok(changes)
            }
            Some(Err(end)) => {
                self.end = Some(end.clone());
                Err(end.into())
            }
            None => match &self.end {
                Some(end) => Err(end.clone().into()),
                None => {
                    let reason = "the runtime that the watch began in has ended".to_owned();
                    Err(Failure::Unavailable { reason }.into())
                }
            },
        }
    }

    /// The main revision up to which everything was read from this watch.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// Asks for [`Changes`] that say how far the store is, for a watch with
    /// [`progress`](WatchCall::progress).
    pub fn ask_progress(&self) {
        self.client.inner.watches.ask_report();
    }

    /// The changes as a stream, which ends after an error.
    pub fn into_stream(self) -> impl Stream<Item = Result<Changes, Error>> + Send {
        try_unfold(self, |mut watch| async move { Ok(Some((watch.next().await?, watch))) })
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        self.changes.close();
        self.client.inner.watches.look();
    }
}

impl Request for WatchKeys {
    type Response = Watch;

    async fn send(mut self, client: &Client, timeout: Duration) -> Result<Watch, Error> {
        client.scope.enter_range(&mut self.create.range);
        let deadline = Instant::now() + timeout;
        let mut met = "no node took the watch in time".to_owned();
        loop {
            let (writer, changes) = queue();
            let mut watch = Watch { client: client.clone(), changes, end: None, revision: 0 };
            let (started, outcome) = oneshot::channel();
            let Self { create, reports } = self.clone();
            client.hand_to_line(NewWatch { create, reports, writer, started });
            match timeout_at(deadline, outcome).await {
                Ok(Ok(Ok(revision))) => {
                    watch.revision = match self.create.start_revision {
                        0 => revision,
                        start => start - 1,
                    };
                    return Ok(watch);
                }
                Ok(Ok(Err(Refusal::Ended(end)))) => return Err(Failure::WatchEnded(end).into()),
                Ok(Ok(Err(Refusal::Unavailable(reason)))) => met = reason,
                Ok(Err(_gone)) => {}
                Err(_elapsed) => return Err(Failure::Unavailable { reason: met }.into()),
            }
            sleep(OFFER_AGAIN).await;
        }
    }
}
