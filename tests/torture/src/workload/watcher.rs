//! Clients that watch every key for the whole run.

use std::time::Duration;

use chainfire::Client;
use chainfire::client::{Error, Failure, Watch};
use chainfire::types::{KeyRange, WatchEnd, WatchEvent};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::endpoints::Endpoints;
use crate::history::{Key, Seen};
use crate::world::SharedWorld;

/// The number of watchers.
const WATCHERS: usize = 3;
/// How long a watcher may take to reach the last revision after all faults have healed.
const END_MAX: Duration = Duration::from_secs(60);
/// How often it requests a progress notification during that time.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(100);

/// The events that one watcher received.
#[derive(Clone, Debug, Default)]
pub struct WatchLog {
    /// The revision, key and new state of each event, in the order of delivery.
    pub events: Vec<(u64, Key, Option<Seen>)>,
    /// The inclusive ranges of revisions that the watcher could not receive, because they were
    /// compacted or precede its start.
    pub gaps: Vec<(u64, u64)>,
    /// The revision up to which it has received every event.
    pub reached: u64,
    /// Why it ended early.
    pub ended: Option<String>,
}

/// The watchers of a run.
pub struct Watchers {
    tasks: Vec<JoinHandle<WatchLog>>,
    /// The final revision of the run, or 0 while that is unknown.
    last: watch::Sender<u64>,
}

impl Watchers {
    pub fn start(c: &Endpoints) -> Self {
        let (last, until) = watch::channel(0);
        let follow = |_| {
            let client = c.client_of_all(5_000, 700, false);
            tokio::spawn(follow(c.world.clone(), client, until.clone()))
        };
        Self { tasks: (0..WATCHERS).map(follow).collect(), last }
    }

    /// Waits until each watcher has reached revision `last`, and returns their events.
    pub async fn end(self, last: u64) -> Vec<WatchLog> {
        self.last.send_replace(last);
        let mut all = vec![];
        for task in self.tasks {
            all.push(task.await.unwrap_or_else(|error| WatchLog {
                ended: Some(error.to_string()),
                ..WatchLog::default()
            }));
        }
        all
    }
}

async fn follow(world: SharedWorld, client: Client, until: watch::Receiver<u64>) -> WatchLog {
    let mut received = WatchLog::default();
    loop {
        let begun = client.watch(KeyRange::all()).progress().await;
        match begun {
            Ok(watch) => {
                received.gaps.push((received.reached + 1, watch.revision()));
                received.reached = watch.revision();
                let is_compacted = received.read(&world, watch, until.clone()).await;
                if !is_compacted {
                    return received;
                }
            }
            Err(error) if *until.borrow() > 0 => {
                received.ended = Some(error.to_string());
                return received;
            }
            Err(_) => {}
        }
    }
}

impl WatchLog {
    /// Records events until the watch ends. Returns whether a compaction ended it.
    async fn read(
        &mut self,
        world: &SharedWorld,
        mut watch: Watch,
        mut until: watch::Receiver<u64>,
    ) -> bool {
        let mut left = END_MAX;
        loop {
            let last = *until.borrow_and_update();
            if last > 0 && self.reached >= last {
                return false;
            }
            let changes = tokio::select! {
                changes = watch.next() => changes,
                _ = until.changed(), if last == 0 => continue,
                () = tokio::time::sleep(PROGRESS_INTERVAL), if last > 0 => {
                    watch.ask_progress();
                    left = left.saturating_sub(PROGRESS_INTERVAL);
                    if left.is_zero() {
                        let reached = self.reached;
                        self.ended = Some(format!("it was told up to {reached}, not to {last}"));
                        return false;
                    }
                    continue;
                }
            };
            match changes {
                Ok(changes) => {
                    self.events.extend(changes.events.iter().map(|event| seen(world, event)));
                    self.reached = changes.revision;
                }
                Err(Error::Failed(Failure::WatchEnded(WatchEnd::Compacted { .. }))) => return true,
                Err(error) => {
                    self.ended = Some(error.to_string());
                    return false;
                }
            }
        }
    }
}

fn seen(world: &SharedWorld, event: &WatchEvent) -> (u64, Key, Option<Seen>) {
    let pair = &event.kv;
    let key = world.names.key(&String::from_utf8_lossy(&pair.key));
    let value = match world.names.parse(&pair.value) {
        _ if event.is_delete => None,
        Ok(value) => Some(value),
        Err(reason) => {
            world.report_broken(format!("a watch told of {:?}: {reason}", pair.key));
            None
        }
    };
    let seen = value.map(|value| Seen {
        value,
        mod_revision: pair.mod_revision,
        version: pair.version,
        create_revision: pair.create_revision,
    });
    (pair.mod_revision, key, seen)
}
