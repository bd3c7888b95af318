//! Flips single bits in a node's files and counts the outcomes.
//!
//! A three-node cluster is prepared once. It has a history with large values, snapshots on every
//! node, and log records that are not yet in the state. Its directories are saved twice: after a
//! kill and after a graceful stop. Each trial restores the directories, flips one bit of a used
//! byte in one of them, and starts all nodes. It then repeatedly reads every key, every revision
//! and the whole range through the damaged node, until that node has served everything or has
//! exited with an error.

mod database;
mod locations;
mod model;
mod outcome;

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use chainfire::Client;
use chainfire::types::KeyRange;

use crate::arguments::Arguments;
use crate::cluster::{Cluster, Machines};
use crate::nemesis::{FileKind, flip_bit};
use crate::random::{Rng, Stream};
use crate::run;
use crate::system::shell;
use crate::world::World;

pub use outcome::Trial;

use model::{Contents, Model, Pair};
use outcome::{Outcome, summarize};

const NODES: usize = 3;
/// The numbers of revisions that are written before and after the last restart.
const REVISIONS: u64 = 260;
const REVISIONS_IN_JOURNAL: u64 = 40;
/// How long a node may take to serve everything or to refuse to start.
const RECOVERY_MAX: Duration = Duration::from_secs(25);
/// How long a node that served everything may take to log the corruption.
const REPORT_MAX: Duration = Duration::from_secs(2);
const KINDS: [FileKind; 3] = [FileKind::State, FileKind::Log, FileKind::Journal];
const CONFIG: &str =
    "[raft]\nsnapshot_every_entries = 60\nlog_kept_entries = 30\nlog_bytes_max = 131072\n";
/// The lower-case fragments by which a log line is recognized as a report of corruption.
const CORRUPTION_KEYWORDS: [&str; 8] = [
    "damage",
    "corrupt",
    "checksum",
    "state is untrusted",
    "distrust",
    "lost acknowledged",
    "seeded anew",
    "re-seed",
];

/// The saved directories of the prepared cluster, and their expected contents.
struct Prepared {
    /// Each node's directory after a kill. `stopped` has them after a graceful stop.
    killed: Vec<PathBuf>,
    stopped: Vec<PathBuf>,

    model: Model,
}

/// Runs the trials and returns whether their outcomes are acceptable.
pub async fn run(arguments: &Arguments) -> Result<bool, String> {
    Ok(summarize(&trials(arguments, &KINDS).await?))
}

/// Runs `--count` trials, cycling through these kinds of files.
pub async fn trials(arguments: &Arguments, kinds: &[FileKind]) -> Result<Vec<Trial>, String> {
    let machines = Machines::plain(NODES, NODES).configured(CONFIG);
    let seed = arguments.seed;
    let mut c = Cluster::new(arguments, &machines, World::new(NODES, None, false))?;
    let prepared = prepare(&mut c, seed).await?;
    let count = arguments.count;
    let last = prepared.model.last();
    println!("FLIPS seed={seed} count={count} revisions up to {last}");
    let mut trials = vec![];
    for number in 0..count {
        let mut rng = Rng::stream(seed, Stream::Flips, number);
        let kind = kinds[(number % kinds.len() as u64) as usize];
        if let Some(trial) = flip(&mut c, &prepared, number, kind, &mut rng).await? {
            trials.push(trial);
        }
    }
    c.stop_all();
    if !arguments.keep {
        // A failure to clean up the temporary directory is not a finding.
        let _ = fs::remove_dir_all(&c.root);
    }
    Ok(trials)
}

fn copy(from: &Path, to: &Path) -> Result<(), String> {
    let from = from.display();
    let to = to.display();
    shell(&format!("rm -rf {to} && cp -a --sparse=always {from} {to}"))
}

async fn prepare(c: &mut Cluster, seed: u64) -> Result<Prepared, String> {
    let mut rng = Rng::stream(seed, Stream::Flips, u64::MAX);
    let mut model = Model::default();
    let client = c.client_of_all(20_000, 2_000, true);
    start_all(c);
    await_writes(&client).await?;
    model.write(&client, &mut rng, REVISIONS).await?;
    settled(c).await?;
    // After a graceful restart, the state holds everything written so far.
    stop_all(c).await;
    start_all(c);
    await_writes(&client).await?;
    settled(c).await?;

    model.write(&client, &mut rng, REVISIONS_IN_JOURNAL).await?;
    settled(c).await?;
    for slot in 0..NODES {
        c.kill(slot);
    }
    let killed = keep(c, "killed")?;
    start_all(c);
    settled(c).await?;
    stop_all(c).await;
    let stopped = keep(c, "stopped")?;
    Ok(Prepared { killed, stopped, model })
}

fn keep(c: &Cluster, name: &str) -> Result<Vec<PathBuf>, String> {
    let mut kept = vec![];
    for slot in 0..NODES {
        let to = c.root.join(format!("{name}{slot}"));
        copy(&c.slots[slot].dir, &to)?;
        kept.push(to);
    }
    Ok(kept)
}

fn start_all(c: &mut Cluster) {
    for slot in 0..NODES {
        c.start(slot);
    }
}

async fn stop_all(c: &mut Cluster) {
    for slot in 0..NODES {
        c.stop(slot).await;
    }
}

async fn settled(c: &mut Cluster) -> Result<(), String> {
    run::settle(c).await.map(|_| ()).ok_or_else(|| c.unexpected_failures.join("; "))
}

/// Waits until the cluster accepts writes. It deletes a missing key, which creates no revision.
async fn await_writes(client: &Client) -> Result<(), String> {
    let begun = Instant::now();
    loop {
        match client.delete("none").await {
            Ok(_) => return Ok(()),
            Err(error) if begun.elapsed() > RECOVERY_MAX => return Err(error.to_string()),
            Err(_) => tokio::time::sleep(Duration::from_millis(50)).await,
        }
    }
}

/// Runs one trial. Returns `None` if the node has no file of this kind in use.
async fn flip(
    c: &mut Cluster,
    prepared: &Prepared,
    number: u64,
    kind: FileKind,
    rng: &mut Rng,
) -> Result<Option<Trial>, String> {
    let slot = rng.index(NODES);
    let killed = rng.chance(50);
    let directories = if killed { &prepared.killed } else { &prepared.stopped };

    let Some(location) = locations::choose(&directories[slot], kind, rng)? else {
        println!("flip {number}: slot {slot} has nothing of {kind:?} in use");
        return Ok(None);
    };
    for (other, from) in directories.iter().enumerate() {
        c.kill(other);
        copy(from, &c.slots[other].dir.clone())?;
        // Clear the log, so that each trial sees only its own lines.
        fs::write(&c.slots[other].log, "").map_err(|error| error.to_string())?;
        c.slots[other].damaged = None;
        c.slots[other].should_run = true;
    }
    let path = c.slots[slot].dir.join(&location.file);
    flip_bit(&path, location.offset, location.bit).map_err(|error| error.to_string())?;
    let flipped = locations::around(&c.slots[slot].dir, &location)?;
    c.slots[slot].damaged = Some(format!("a flip in {kind:?}"));
    c.slots[slot].expected_exits = 0;
    c.unexpected_failures.clear();
    start_all(c);
    let (mut outcome, detail) = watch(c, &prepared.model, slot).await;
    if outcome == Outcome::Unnoticed {
        // A flush may free the page, and a stop forces a flush.
        c.stop(slot).await;
        if !locations::is_in_use(&c.slots[slot].dir, &location, &flipped)? {
            outcome = Outcome::Dropped;
        }
    }
    let detail = detail.chars().take(300).collect();
    c.log_event(format!(
        "flip {number} {location:?} at {slot}, killed {killed}: {outcome:?} {detail}"
    ));
    Ok(Some(Trial { number, slot, location, outcome, detail }))
}

/// Reads through a damaged node until it serves everything correctly or fails, and classifies the
/// outcome.
async fn watch(c: &mut Cluster, model: &Model, slot: usize) -> (Outcome, String) {
    let client = c.client(&[slot], 2_000, 1_000, false);
    let begun = Instant::now();
    let mut served = None;
    let mut last = String::new();
    while begun.elapsed() < RECOVERY_MAX {
        c.wait(20).await;
        if let Some(crash) = c.unexpected_failures.first() {
            return (Outcome::Crashed, crash.clone());
        }
        if c.slots[slot].expected_exits >= 2 {
            return (Outcome::Refused, c.log_tail(slot, 1));
        }
        match read_all(&client, model).await {
            Ok(()) => {
                if let Some(name) = corruption_report(c, slot) {
                    return (Outcome::Healed, name);
                }
                let since = *served.get_or_insert_with(Instant::now);
                if since.elapsed() > REPORT_MAX {
                    return (Outcome::Unnoticed, String::new());
                }
            }
            Err(Reading::Wrong(what)) => return (Outcome::Wrong, what),
            Err(Reading::Failed(error)) => last = error,
        }
    }
    (Outcome::Stuck, last)
}

/// Returns the log line in which a node reports corruption.
fn corruption_report(c: &Cluster, slot: usize) -> Option<String> {
    let log = fs::read(&c.slots[slot].log).unwrap_or_default();
    let text = String::from_utf8_lossy(&log).into_owned();
    let is_warning = |line: &&str| line.contains(" WARN ") || line.contains("ERROR");
    let names = |line: &&str| {
        let line = line.to_lowercase();
        !line.contains("audit") && CORRUPTION_KEYWORDS.iter().any(|name| line.contains(name))
    };
    text.lines().filter(is_warning).find(names).map(str::to_owned)
}

enum Reading {
    /// A read returned wrong data.
    Wrong(String),
    /// A read failed.
    Failed(String),
}

/// Reads the whole range at every revision (serializable), then the current range and each key
/// (linearizable).
async fn read_all(client: &Client, model: &Model) -> Result<(), Reading> {
    let failed = |error: chainfire::client::Error| Reading::Failed(error.to_string());
    let last = model.last();
    for revision in model.at.keys() {
        let request = client.range(KeyRange::prefix("f/")).revision(*revision).serializable();
        let response = request.await.map_err(failed)?;
        same(&format!("at {revision}"), pairs(&response.kvs), model.contents(*revision))?;
    }
    let response = client.range(KeyRange::prefix("f/")).await.map_err(failed)?;
    if response.revision < last {
        return Err(Reading::Wrong(format!("revision {} and not {last}", response.revision)));
    }
    let expected = model.contents(last);
    same("now", pairs(&response.kvs), expected.clone())?;
    for (key, pair) in &expected {
        let read = client.get(key.clone()).await.map_err(failed)?;
        let name = String::from_utf8_lossy(key).into_owned();
        if read.as_ref().map(Pair::of).as_ref() != Some(pair) {
            return Err(Reading::Wrong(format!("{name} alone")));
        }
    }
    Ok(())
}

fn pairs(list: &[chainfire::types::KeyValue]) -> Contents {
    list.iter().map(|pair| (pair.key.to_vec(), Pair::of(pair))).collect()
}

fn same(when: &str, read: Contents, expected: Contents) -> Result<(), Reading> {
    if read == expected {
        return Ok(());
    }
    let differs = |key: &&Vec<u8>| read.get(*key) != expected.get(*key);
    let key = expected.keys().chain(read.keys()).find(differs);
    let key = key.map(|key| String::from_utf8_lossy(key).into_owned()).unwrap_or_default();
    Err(Reading::Wrong(format!("{when} {key} differs; {} pairs", read.len())))
}
