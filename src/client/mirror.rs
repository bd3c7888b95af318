//! A copy of some keys that follows the store, for whoever reads them all the time.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::Stream;
use futures_util::stream::try_unfold;
use tokio::sync::watch;
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep, timeout_at};

use super::call::{Call, Request};
use super::error::{Error, Failure};
use super::handle::{Client, request_timeout};
use super::watch::{Changes, Listed, Watch, WatchKeys};
use crate::types::{KeyRange, KeyValue, WatchEnd, WatchEvent};

/// The first wait for a node that has not come as far as was asked for; doubles up to
/// [`ASK_AGAIN_MAX`].
const ASK_AGAIN_MIN: Duration = Duration::from_millis(1);

/// The longest such wait.
const ASK_AGAIN_MAX: Duration = Duration::from_millis(100);

/// The request type of [`Client::mirror`].
#[derive(Clone, Debug)]
pub struct ReadMirror {
    range: KeyRange,
}

impl ReadMirror {
    pub(super) fn new(range: KeyRange) -> Self {
        Self { range }
    }
}

/// The keys of a mirror at one revision.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Mirrored {
    /// The key-value pairs, by key.
    pub pairs: BTreeMap<Bytes, KeyValue>,
    /// The revision up to which all changes are included.
    pub revision: u64,
    /// The main revision at which the pairs last changed, as far as the mirror knows: that of the
    /// list when they have not changed since.
    changed_revision: u64,
}

/// What a mirror holds at present, or why it ended.
type Present = Result<Arc<Mirrored>, Error>;

/// An in-process cache of a set of keys. It is updated by whole revisions and may lag behind the
/// store; [`reach`](Self::reach) waits for a revision. All keys and values are held in memory.
#[derive(Debug)]
pub struct Mirror {
    present: watch::Receiver<Present>,
    /// The revision of the last change that [`changed`](Self::changed) has returned; at first, of
    /// the list.
    returned_revision: u64,
    /// Asks the task for progress.
    ask: watch::Sender<()>,
    task: AbortHandle,
    timeout: Duration,
}

impl Mirror {
    /// Returns the current contents of the mirror.
    ///
    /// # Errors
    /// The mirror has stopped because the user lacks read permission.
    pub fn get(&self) -> Result<Arc<Mirrored>, Error> {
        self.present.borrow().clone()
    }

    /// Waits until the keys have changed since this method last returned, and returns them. Changes
    /// of other keys do not count.
    ///
    /// # Errors
    /// As for [`get`](Self::get).
    pub async fn changed(&mut self) -> Result<Arc<Mirrored>, Error> {
        loop {
            // An error means that the task has ended; what it left says why.
            let has_ended = self.present.changed().await.is_err();
            let known = self.present.borrow_and_update().clone()?;
            if has_ended || known.changed_revision > self.returned_revision {
                self.returned_revision = known.changed_revision;
                return Ok(known);
            }
        }
    }

    /// Returns a stream of the current keys, and then of the keys after each change. A slow reader
    /// skips to the latest state. The stream ends after an error.
    ///
    /// ```
    /// # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let cluster = chainfire::testing::Cluster::start(1).await?;
    /// # let client = cluster.client().await?;
    /// use futures_util::TryStreamExt;
    ///
    /// let mut states = std::pin::pin!(client.mirror("config/").await?.into_stream());
    /// assert_eq!(states.try_next().await?.map(|state| state.pairs.len()), Some(0));
    /// client.put("config/color", "blue").await?;
    /// assert_eq!(states.try_next().await?.map(|state| state.pairs.len()), Some(1));
    /// # cluster.shutdown().await; Ok(()) }
    /// ```
    pub fn into_stream(self) -> impl Stream<Item = Result<Arc<Mirrored>, Error>> + Send {
        try_unfold((self, true), |(mut mirror, is_first)| async move {
            let state = if is_first { mirror.get()? } else { mirror.changed().await? };
            mirror.returned_revision = state.changed_revision;
            Ok(Some((state, (mirror, false))))
        })
    }

    /// Waits until the mirror has caught up to `revision`, for example to read this client's own
    /// writes.
    ///
    /// # Errors
    /// As for [`get`](Self::get), or the client's timeout has passed.
    pub async fn reach(&self, revision: u64) -> Result<Arc<Mirrored>, Error> {
        let deadline = Instant::now() + self.timeout;
        let mut present = self.present.clone();
        let mut wait = ASK_AGAIN_MIN;
        loop {
            let known = present.borrow_and_update().clone()?;
            if known.revision >= revision {
                return Ok(known);
            }
            if Instant::now() >= deadline {
                let reason =
                    format!("the mirror is at revision {}, not at {revision}", known.revision);
                return Err(Failure::Unavailable { reason }.into());
            }
            self.ask.send_replace(());
            // An error means that the task has ended; what it left says why.
            let _ = timeout_at(deadline.min(Instant::now() + wait), present.changed()).await;
            wait = (wait * 2).min(ASK_AGAIN_MAX);
        }
    }
}

impl Drop for Mirror {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Request for ReadMirror {
    type Response = Mirror;

    #[expect(clippy::disallowed_methods, reason = "a client has no supervisor")]
    async fn send(self, client: &Client, timeout: Duration) -> Result<Mirror, Error> {
        let listed = list(client, &self.range, timeout).await?;
        let returned_revision = listed.revision;
        let (present, seen) = watch::channel(Ok(Arc::new(mirrored(&listed))));
        let (ask, asked) = watch::channel(());
        let range = self.range;
        let task = Follower { client: client.clone(), range, timeout, present, asked };
        let task = tokio::spawn(task.follow(listed.watch)).abort_handle();
        let timeout = request_timeout(client.inner.timeout, Some(timeout));
        Ok(Mirror { present: seen, returned_revision, ask, task, timeout })
    }
}

async fn list(client: &Client, range: &KeyRange, timeout: Duration) -> Result<Listed, Error> {
    Call::new(client, WatchKeys::new(range.clone())).progress().list().timeout(timeout).await
}

fn mirrored(listed: &Listed) -> Mirrored {
    let pairs = listed.kvs.iter().map(|pair| (pair.key.clone(), pair.clone())).collect();
    Mirrored { pairs, revision: listed.revision, changed_revision: listed.revision }
}

/// The task that follows the store.
struct Follower {
    client: Client,
    range: KeyRange,
    timeout: Duration,
    present: watch::Sender<Present>,
    asked: watch::Receiver<()>,
}

impl Follower {
    async fn follow(mut self, mut watch: Watch) {
        let mut part = Vec::new();
        loop {
            let next = tokio::select! {
                next = watch.next() => next,
                Ok(()) = self.asked.changed() => {
                    watch.ask_progress();
                    continue;
                }
            };
            match next {
                Ok(mut changes) => {
                    part.append(&mut changes.events);
                    changes.events = std::mem::take(&mut part);
                    part = self.take(changes);
                }
                Err(Error::Failed(Failure::WatchEnded(WatchEnd::Compacted { .. }))) => {
                    part.clear();
                    watch = match self.list_anew().await {
                        Ok(watch) => watch,
                        Err(error) => return drop(self.present.send_replace(Err(error))),
                    };
                }
                Err(error) => return drop(self.present.send_replace(Err(error))),
            }
        }
    }

    /// Takes whole revisions over. Returns the events of one that goes on.
    fn take(&self, changes: Changes) -> Vec<WatchEvent> {
        let Changes { events, revision } = changes;
        let is_whole = |event: &WatchEvent| event.kv.mod_revision <= revision;
        let (whole, part): (Vec<_>, Vec<_>) = events.into_iter().partition(is_whole);
        self.present.send_if_modified(|present| {
            let Ok(mirrored) = present else { return false };
            let mirrored = Arc::make_mut(mirrored);
            let is_news = !whole.is_empty() || mirrored.revision < revision;
            mirrored.revision = mirrored.revision.max(revision);
            for event in whole {
                mirrored.changed_revision = mirrored.changed_revision.max(event.kv.mod_revision);
                match event.is_delete {
                    true => drop(mirrored.pairs.remove(&event.kv.key)),
                    false => drop(mirrored.pairs.insert(event.kv.key.clone(), event.kv)),
                }
            }
            is_news
        });
        part
    }

    /// The history that the mirror lacks is gone: it begins again with all keys.
    async fn list_anew(&self) -> Result<Watch, Error> {
        loop {
            match list(&self.client, &self.range, self.timeout).await {
                Ok(listed) => {
                    drop(self.present.send_replace(Ok(Arc::new(mirrored(&listed)))));
                    return Ok(listed.watch);
                }
                Err(Error::Failed(Failure::Unavailable { .. } | Failure::Overloaded)) => {
                    sleep(ASK_AGAIN_MAX).await;
                }
                Err(error) => return Err(error),
            }
        }
    }
}
