//! The watches of a benchmark.
//!
//! Tasks of their own read them, as programs do that wait for changes. An operation puts a value
//! under a watched key and ends when every watch of that key has told of it. The latency of an
//! event is the time from the put's acknowledgement: nothing, if the event was faster.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use super::plan::Plan;
use super::tally::Tally;

/// How long an operation waits for the events of its put.
pub(super) const EVENTS_TIMEOUT: Duration = Duration::from_secs(60);

/// Watches that are read. Dropping them ends the watches.
#[derive(Debug)]
pub(super) struct Watches {
    count: u64,
    keys: u64,
    observer: Observer,
    _readers: JoinSet<()>,
}

/// Where the reader of a watch reports its events.
#[derive(Clone, Debug)]
pub(crate) struct Observer {
    seen: Arc<Mutex<Seen>>,
    /// Only puts of this value count.
    value: Bytes,
}

/// What the readers saw.
#[derive(Debug)]
struct Seen {
    /// By revision: the puts whose events have not all come, or which are not acknowledged yet.
    puts: HashMap<u64, Told>,
    events: Tally,
}

/// What was told of one put.
#[derive(Debug, Default)]
struct Told {
    times: u64,
    /// Known once the put is acknowledged.
    awaited: Option<Awaited>,
}

#[derive(Debug)]
struct Awaited {
    since: Instant,
    times: u64,
    complete: oneshot::Sender<()>,
}

impl Watches {
    pub(super) fn new(plan: &Plan, observer: Observer, readers: JoinSet<()>) -> Self {
        Self { count: plan.watches, keys: plan.watched_keys(), observer, _readers: readers }
    }

    /// The put of the `number`th operation was acknowledged: waits until all its events were read.
    /// False if they do not come within [`EVENTS_TIMEOUT`].
    pub(super) async fn wait(&self, number: u64, revision: u64) -> bool {
        let is_longer = number % self.keys < self.count % self.keys;
        let times = self.count / self.keys + u64::from(is_longer);
        let (complete, completed) = oneshot::channel();
        let awaited = Awaited { since: Instant::now(), times, complete };
        self.observer.seen().acknowledged(revision, awaited);
        matches!(timeout(EVENTS_TIMEOUT, completed).await, Ok(Ok(())))
    }

    /// The events that were read.
    pub(super) fn into_events(self) -> Tally {
        std::mem::replace(&mut self.observer.seen().events, Tally::new())
    }
}

impl Observer {
    pub(super) fn new(value: Bytes) -> Self {
        let seen = Seen { puts: HashMap::new(), events: Tally::new() };
        Self { seen: Arc::new(Mutex::new(seen)), value }
    }

    /// A watch delivered these events just now: the revision and the value of each.
    pub(crate) fn observe<'a>(&self, events: impl Iterator<Item = (u64, &'a Bytes)>) {
        let now = Instant::now();
        let mut seen = self.seen();
        for (revision, _) in events.filter(|(_, value)| **value == self.value) {
            seen.told(revision, now);
        }
    }

    fn seen(&self) -> MutexGuard<'_, Seen> {
        self.seen.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Seen {
    fn acknowledged(&mut self, revision: u64, awaited: Awaited) {
        self.puts.entry(revision).or_default().awaited = Some(awaited);
        self.complete(revision);
    }

    fn told(&mut self, revision: u64, now: Instant) {
        let told = self.puts.entry(revision).or_default();
        told.times += 1;
        let since = told.awaited.as_ref().map_or(now, |awaited| awaited.since);
        self.events.succeeded(now.saturating_duration_since(since));
        self.complete(revision);
    }

    fn complete(&mut self, revision: u64) {
        let is_complete =
            |told: &Told| told.awaited.as_ref().is_some_and(|awaited| told.times >= awaited.times);
        if self.puts.get(&revision).is_some_and(is_complete)
            && let Some(Told { awaited: Some(awaited), .. }) = self.puts.remove(&revision)
        {
            // An operation that has given up needs no word.
            let _ = awaited.complete.send(());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_put_is_complete_when_it_is_acknowledged_and_every_watch_told_of_it() {
        let mut seen = Seen { puts: HashMap::new(), events: Tally::new() };
        let (complete, mut completed) = oneshot::channel();
        let since = Instant::now();
        seen.told(7, since);
        seen.acknowledged(7, Awaited { since, times: 2, complete });
        completed.try_recv().expect_err("one event is missing");
        seen.told(7, since + Duration::from_millis(3));
        completed.try_recv().expect("both came");
        assert!(seen.puts.is_empty());
        assert_eq!((seen.events.operations(), seen.events.quantile_us(0.5)), (2, 1));
        assert!(seen.events.max_us().abs_diff(3_000) < 10);
    }
}
