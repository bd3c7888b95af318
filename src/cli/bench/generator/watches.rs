//! The watches of a benchmark.
//!
//! Each watch is read by its own task, as in an application. An operation puts a watched key, and
//! completes when every watch of that key has delivered the event. An event's latency is measured
//! from the acknowledgement of the put, and is zero if the event arrives first.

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

/// The open watches and their readers. Dropping this cancels the watches.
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

/// The events that the readers have received.
#[derive(Debug)]
struct Seen {
    /// The puts that still lack events or their acknowledgement, by revision.
    puts: HashMap<u64, Deliveries>,
    events: Tally,
}

/// The deliveries of one put's event.
#[derive(Debug, Default)]
struct Deliveries {
    watchers: u64,
    /// Known once the put is acknowledged.
    awaited: Option<Awaited>,
}

#[derive(Debug)]
struct Awaited {
    since: Instant,
    watchers: u64,
    complete: oneshot::Sender<()>,
}

impl Watches {
    pub(super) fn new(plan: &Plan, observer: Observer, readers: JoinSet<()>) -> Self {
        Self { count: plan.watches, keys: plan.watched_keys(), observer, _readers: readers }
    }

    /// Waits for all events of the `number`th operation, whose put was acknowledged at `revision`.
    /// Returns false if they do not arrive within [`EVENTS_TIMEOUT`].
    pub(super) async fn wait(&self, number: u64, revision: u64) -> bool {
        let has_extra_watch = number % self.keys < self.count % self.keys;
        let watchers = self.count / self.keys + u64::from(has_extra_watch);
        let (complete, completed) = oneshot::channel();
        let awaited = Awaited { since: Instant::now(), watchers, complete };
        self.observer.seen().acknowledged(revision, awaited);
        matches!(timeout(EVENTS_TIMEOUT, completed).await, Ok(Ok(())))
    }

    /// Returns the tally of the delivered events.
    pub(super) fn into_events(self) -> Tally {
        std::mem::replace(&mut self.observer.seen().events, Tally::new())
    }
}

impl Observer {
    pub(super) fn new(value: Bytes) -> Self {
        let seen = Seen { puts: HashMap::new(), events: Tally::new() };
        Self { seen: Arc::new(Mutex::new(seen)), value }
    }

    /// Records the events that a watch has just delivered, each as its revision and value.
    pub(crate) fn observe<'a>(&self, events: impl Iterator<Item = (u64, &'a Bytes)>) {
        let now = Instant::now();
        let mut seen = self.seen();
        for (revision, _) in events.filter(|(_, value)| **value == self.value) {
            seen.delivered(revision, now);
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

    fn delivered(&mut self, revision: u64, now: Instant) {
        let deliveries = self.puts.entry(revision).or_default();
        deliveries.watchers += 1;
        let since = deliveries.awaited.as_ref().map_or(now, |awaited| awaited.since);
        self.events.succeeded(now.saturating_duration_since(since));
        self.complete(revision);
    }

    fn complete(&mut self, revision: u64) {
        let is_complete = |deliveries: &Deliveries| {
            deliveries
                .awaited
                .as_ref()
                .is_some_and(|awaited| deliveries.watchers >= awaited.watchers)
        };
        if self.puts.get(&revision).is_some_and(is_complete)
            && let Some(Deliveries { awaited: Some(awaited), .. }) = self.puts.remove(&revision)
        {
            // The receiver is gone if the operation has timed out.
            let _ = awaited.complete.send(());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_put_completes_once_acknowledged_and_delivered_to_every_watch() {
        let mut seen = Seen { puts: HashMap::new(), events: Tally::new() };
        let (complete, mut completed) = oneshot::channel();
        let since = Instant::now();
        seen.delivered(7, since);
        seen.acknowledged(7, Awaited { since, watchers: 2, complete });
        completed.try_recv().expect_err("one event is missing");
        seen.delivered(7, since + Duration::from_millis(3));
        completed.try_recv().expect("both came");
        assert!(seen.puts.is_empty());
        assert_eq!((seen.events.operations(), seen.events.quantile_us(0.5)), (2, 1));
        assert!(seen.events.max_us().abs_diff(3_000) < 10);
    }
}
