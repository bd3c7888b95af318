//! Reads every revision back from the cluster.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use chainfire::Client;
use chainfire::types::{KeyRange, KeyValue};

use super::silent_deletes;
use crate::check::Replay;
use crate::history::{Key, Op, Outcome, Seen};
use crate::world::{SharedWorld, World};

const READERS: usize = 12;
/// Every revision that is a multiple of this is scanned in full, even if an acknowledged write
/// explains it.
const FULL_SCAN_EVERY: u64 = 50;
/// The number of unexplained revisions that a finding lists.
const LISTED_MAX: usize = 10;

pub(super) type Change = (Key, u64, Option<Seen>);

/// The state that the reader tasks share.
struct Search {
    world: SharedWorld,
    client: Client,
    /// For each revision, the keys that an acknowledged write put (true) or deleted (false).
    claimed: HashMap<u64, Vec<(Key, bool)>>,
    next: AtomicU64,
    last: u64,
}

pub async fn all(world: &SharedWorld, client: &Client, history: &[Op]) -> Result<Replay, String> {
    let now = client.range(KeyRange::all()).count_only().await.map_err(|e| e.to_string())?;
    let last = now.revision;
    let mut claimed: HashMap<u64, Vec<(Key, bool)>> = HashMap::new();
    for op in history.iter().filter(|op| op.changed()) {
        let entry = claimed.entry(op.revision).or_default();
        entry.extend(op.puts.iter().map(|(key, _)| (*key, true)));
        entry.extend(op.deletes.iter().map(|key| (*key, false)));
    }
    let search = Arc::new(Search {
        world: Arc::clone(world),
        client: client.clone(),
        claimed,
        // Revision 1 is the empty store.
        next: AtomicU64::new(2),
        last,
    });
    let readers: Vec<_> = (0..READERS).map(|_| tokio::spawn(Arc::clone(&search).read())).collect();
    let mut replay = Replay { complete: true, last, ..Replay::default() };
    for reader in readers {
        replay.add_all(reader.await.map_err(|e| e.to_string())??);
    }
    let unknown = history.iter().filter(|op| op.outcome == Outcome::Unknown);
    let deletes: BTreeSet<Key> = unknown.flat_map(|op| op.deletes.clone()).collect();
    let deletes: Vec<Key> = deletes.into_iter().collect();
    let deleted = silent_deletes::find(world, client, &replay, missing(&replay), &deletes).await?;
    replay.add_all(deleted);
    let missing = missing(&replay);
    if !missing.is_empty() {
        let named = &missing[..missing.len().min(LISTED_MAX)];
        let count = missing.len();
        world.report_broken(format!("{count} revisions have no visible change: {named:?}"));
    }
    Ok(replay)
}

/// Revisions at which nothing is known to have changed.
fn missing(replay: &Replay) -> Vec<u64> {
    let changes = replay.keys.values().flatten();
    let revisions: HashSet<u64> = changes.map(|change| change.0).collect();
    (2..=replay.last).filter(|revision| !revisions.contains(revision)).collect()
}

/// Reads a key at a revision.
pub(super) async fn get(
    world: &World,
    client: &Client,
    key: Key,
    revision: u64,
) -> Result<Option<KeyValue>, String> {
    let pair = client.get(world.names.key_name(key)).revision(revision).await;
    pair.map_err(|error| format!("at {revision}: {error}"))
}

fn seen(world: &World, pair: &KeyValue) -> Result<Seen, String> {
    Ok(Seen {
        value: world.names.parse(&pair.value)?,
        mod_revision: pair.mod_revision,
        version: pair.version,
        create_revision: pair.create_revision,
    })
}

impl Search {
    async fn read(self: Arc<Self>) -> Result<Vec<Change>, String> {
        let mut found = vec![];
        loop {
            let revision = self.next.fetch_add(1, Ordering::Relaxed);
            if revision > self.last {
                return Ok(found);
            }
            let mut changes = vec![];
            let explained = self.claimed(revision, &mut changes).await?;
            if !explained || revision.is_multiple_of(FULL_SCAN_EVERY) {
                self.scan(revision, &mut changes).await?;
            }
            found.extend(changes);
        }
    }

    /// Reads the keys that an acknowledged write changed at `revision`, and returns whether they
    /// all match.
    async fn claimed(&self, revision: u64, changes: &mut Vec<Change>) -> Result<bool, String> {
        let Some(keys) = self.claimed.get(&revision) else { return Ok(false) };
        let mut explained = true;
        for (key, is_put) in keys {
            match get(&self.world, &self.client, *key, revision).await? {
                Some(pair) if pair.mod_revision == revision => {
                    changes.push((*key, revision, Some(seen(&self.world, &pair)?)));
                }
                None if !is_put => changes.push((*key, revision, None)),
                _ => explained = false,
            }
        }
        Ok(explained)
    }

    /// Reads every key whose mod revision is `revision`.
    async fn scan(&self, revision: u64, changes: &mut Vec<Change>) -> Result<(), String> {
        let request = self.client.range(KeyRange::all()).revision(revision);
        let request = request.min_mod_revision(revision).max_mod_revision(revision).skip_count();
        let response = request.await.map_err(|error| format!("at {revision}: {error}"))?;
        for pair in &response.kvs {
            let key = self.world.names.key(&String::from_utf8_lossy(&pair.key));
            if !changes.iter().any(|change| change.0 == key) {
                changes.push((key, revision, Some(seen(&self.world, pair)?)));
            }
        }
        Ok(())
    }
}
