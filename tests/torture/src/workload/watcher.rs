//! Clients that only watch: every change of every key, from the first faults to the end.

use std::time::Duration;

use chainfire::Client;
use chainfire::client::{Error, Failure, Watch};
use chainfire::types::{KeyRange, WatchEnd, WatchEvent};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::endpoints::Endpoints;
use crate::history::{Key, Seen};
use crate::world::Shared;

/// How many there are.
const WATCHERS: usize = 3;
/// How long a watcher may take to be told of the last revision, once all is healed.
const END_MAX: Duration = Duration::from_secs(60);
/// How often it asks how far the store is meanwhile.
const ASK_EVERY: Duration = Duration::from_millis(100);

/// What one watcher was told.
#[derive(Clone, Debug, Default)]
pub struct Told {
    /// In the order in which it was told: revision, key, and what the key was from there on.
    pub events: Vec<(u64, Key, Option<Seen>)>,
    /// Revisions that were compacted before it got them, and those before it began: the first and the
    /// last of each stretch.
    pub gaps: Vec<(u64, u64)>,
    /// Up to where it was told everything.
    pub reached: u64,
    /// Why it ended early.
    pub ended: Option<String>,
}

/// The watchers of a run.
pub struct Watchers {
    tasks: Vec<JoinHandle<Told>>,
    /// The last revision of all; 0 = not known yet.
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

    /// Waits until each was told of the last revision; what they were told.
    pub async fn end(self, last: u64) -> Vec<Told> {
        self.last.send_replace(last);
        let mut all = vec![];
        for task in self.tasks {
            all.push(task.await.unwrap_or_else(|error| Told {
                ended: Some(error.to_string()),
                ..Told::default()
            }));
        }
        all
    }
}

async fn follow(world: Shared, client: Client, until: watch::Receiver<u64>) -> Told {
    let mut told = Told::default();
    loop {
        let begun = client.watch(KeyRange::all()).progress().await;
        match begun {
            Ok(watch) => {
                told.gaps.push((told.reached + 1, watch.revision()));
                told.reached = watch.revision();
                let is_compacted = told.read(&world, watch, until.clone()).await;
                if !is_compacted {
                    return told;
                }
            }
            Err(error) if *until.borrow() > 0 => {
                told.ended = Some(error.to_string());
                return told;
            }
            Err(_) => {}
        }
    }
}

impl Told {
    /// Takes what a watch tells until the end; returns whether it ended because of a compaction.
    async fn read(
        &mut self,
        world: &Shared,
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
                () = tokio::time::sleep(ASK_EVERY), if last > 0 => {
                    watch.ask_progress();
                    left = left.saturating_sub(ASK_EVERY);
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

fn seen(world: &Shared, event: &WatchEvent) -> (u64, Key, Option<Seen>) {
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
