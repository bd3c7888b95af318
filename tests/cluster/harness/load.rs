//! Background writers that keep running through faults and record the outcome of each write.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use chainfire::client::Client;
use chainfire::types::KeyValue;
use chainfire::wait::eventually;
use futures_util::{StreamExt as _, stream};
use rand::rngs::SmallRng;
use rand::{Rng as _, SeedableRng as _};
use tokio::task::JoinHandle;
use tokio::time::sleep;

use super::cluster::dump;

/// Writers run at full speed for this many writes after their start and after each wait for them.
/// That is when tests inject their faults.
const BURST_WRITES: u64 = 100;
/// Between bursts, a writer pauses this long after each write. Otherwise it would occupy a
/// processor for as long as the test waits for a timer.
const PAUSE: Duration = Duration::from_millis(100);

/// Running writers. Each key is written once.
pub struct Load {
    progress: Arc<Progress>,
    writers: Vec<JoinHandle<Written>>,
}

#[derive(Default)]
struct Progress {
    stop: AtomicBool,
    acknowledged: AtomicU64,
    /// The number of acknowledged writes that the test last waited for.
    goal: AtomicU64,
}

/// Puts the pairs concurrently, which lets them share log entries.
pub async fn put_concurrently(client: &Client, pairs: impl Iterator<Item = (String, Vec<u8>)>) {
    let put = async |(key, value)| drop(client.put(key, value).await.expect("acknowledged"));
    stream::iter(pairs).for_each_concurrent(16, put).await;
}

/// Returns bytes that do not compress.
pub fn random_bytes(seed: u64, length: usize) -> Vec<u8> {
    let mut bytes = vec![0; length];
    SmallRng::seed_from_u64(seed).fill_bytes(&mut bytes);
    bytes
}

/// The outcomes of the writes.
#[derive(Debug, Default)]
pub struct Written {
    /// The value and revision of each acknowledged write, by key.
    pub acknowledged: BTreeMap<String, (String, u64)>,
    /// The value of each write whose outcome is unknown, by key.
    pub unknown: BTreeMap<String, String>,
    /// The error messages of the writes that failed.
    pub failed: Vec<String>,
}

impl Load {
    /// Starts `writers` tasks that each write keys sequentially under `prefix`.
    pub fn start(client: &Client, prefix: &str, writers: usize) -> Self {
        let progress = Arc::new(Progress::default());
        let start = |writer| {
            tokio::spawn(write_until_stopped(
                client.clone(),
                format!("{prefix}/{writer:03}"),
                progress.clone(),
            ))
        };
        Self { writers: (0..writers).map(start).collect(), progress }
    }

    /// Waits until `count` more writes are acknowledged. It fails only if the writers stop making progress.
    pub async fn wait_for_more(&self, count: u64) {
        let acknowledged = || self.progress.acknowledged.load(Ordering::Relaxed);
        let goal = acknowledged() + count;
        self.progress.goal.store(goal, Ordering::Relaxed);
        while let before = acknowledged()
            && before < goal
        {
            eventually("another write is acknowledged", async || acknowledged() > before).await;
        }
    }

    /// Stops the writers and returns the outcomes of their writes.
    pub async fn finish(self) -> Written {
        self.progress.stop.store(true, Ordering::Relaxed);
        let mut all = Written::default();
        for writer in self.writers {
            let written = writer.await.expect("no writer panics");
            all.acknowledged.extend(written.acknowledged);
            all.unknown.extend(written.unknown);
            all.failed.extend(written.failed);
        }
        all
    }
}

async fn write_until_stopped(client: Client, prefix: String, progress: Arc<Progress>) -> Written {
    let Progress { stop, acknowledged, goal } = &*progress;
    let mut written = Written::default();
    for number in 0u64.. {
        if stop.load(Ordering::Relaxed) {
            break;
        }
        let key = format!("{prefix}/{number:08}");
        let value = format!("value {number}");
        match client.put(key.clone(), value.clone()).await {
            Ok(response) => {
                acknowledged.fetch_add(1, Ordering::Relaxed);
                written.acknowledged.insert(key, (value, response.revision));
            }
            Err(error) if error.is_unknown() => {
                written.unknown.insert(key, value);
            }
            Err(error) => written.failed.push(error.to_string()),
        }
        if acknowledged.load(Ordering::Relaxed) > goal.load(Ordering::Relaxed) + BURST_WRITES {
            sleep(PAUSE).await;
        }
    }
    written
}

impl Written {
    /// Checks the keys under `prefix` against the recorded outcomes. Every acknowledged write must
    /// exist with its value and revision, no write may be applied twice, and no failed write may
    /// exist.
    pub async fn check(&self, client: &Client, prefix: &str) {
        let pairs = dump(client).await.expect("the cluster responds");
        let found: BTreeMap<String, KeyValue> = pairs
            .into_iter()
            .map(|pair| (String::from_utf8_lossy(&pair.key).into_owned(), pair))
            .filter(|(key, _)| key.starts_with(prefix))
            .collect();
        for (key, (value, revision)) in &self.acknowledged {
            let pair = found.get(key).unwrap_or_else(|| panic!("{key} was acknowledged and lost"));
            assert_eq!(pair.value, value.as_bytes(), "{key}");
            assert_eq!(pair.mod_revision, *revision, "{key}");
        }
        let mut revisions = std::collections::BTreeSet::new();
        for (key, pair) in &found {
            assert_eq!(pair.version, 1, "{key} was applied more than once");
            assert!(revisions.insert(pair.mod_revision), "{key} shares its revision");
            let known = self.acknowledged.contains_key(key) || self.unknown.contains_key(key);
            assert!(known, "{key} exists although its write failed");
        }
    }
}
