//! Overwrites 16 MB of live data on three nodes with default settings, until many times the size of
//! their 1 GiB disks is written. No node may exit, and no write may fail. Before that, smaller
//! disks are filled with long keys and emptied again.

use std::time::{Duration, Instant};

use chainfire::Client;
use chainfire::client::{Error, Failure, Step, Txn};
use chainfire::types::KeyRange;
use tokio::task::JoinSet;

use crate::arguments::Arguments;
use crate::cluster::{Cluster, Machines};
use crate::random::{Rng, Stream};
use crate::world::World;

const DISK_MIB: u64 = 1_024;
const KEYS: u64 = 1_000;
const VALUE_BYTES: usize = 16 * 1_024;
const PUTS_PER_MIB: u64 = (1 << 20) / VALUE_BYTES as u64;
const WRITERS: u64 = 32;
/// A progress line is printed each time this much has been written.
const ROUND_MIB: u64 = 1_024;
const SAMPLE_EVERY_MS: u64 = 100;

const FILLED_DISK_MIB: u64 = 128;
/// How long writes may be refused after the delete.
const RESUME_MAX: Duration = Duration::from_secs(30);

/// Returns whether the test passed.
pub async fn run(arguments: &Arguments) -> Result<bool, String> {
    let machines = Machines::plain(3, 3).on_mib(FILLED_DISK_MIB);
    let mut c = Cluster::new(arguments, &machines, World::new(machines.slots, None, true))?;
    if let Err(error) = fill_and_empty(&mut c, arguments.seed).await {
        c.record_failure(error);
    }
    Ok(c.finish(false) && overwrite_all(arguments).await?)
}

/// Fills the disks and deletes everything. Tombstones are larger than the one-byte values, and
/// random keys make each flush copy most pages.
async fn fill_and_empty(c: &mut Cluster, seed: u64) -> Result<(), String> {
    c.bootstrap().await?;
    let client = c.client_of_all(60_000, 5_000, true);
    let mut rng = Rng::new(seed);
    for (order, is_random) in [("ascending", false), ("random", true)] {
        let mut keys = 0;
        loop {
            let numbers = (keys..keys + 128).map(|n| if is_random { rng.next() } else { n });
            let puts: Vec<_> = numbers.map(|n| Step::put(format!("k/{n:0198}"), "v")).collect();
            match client.txn(Txn::new().then(puts)).await {
                Ok(_) => keys += 128,
                Err(Error::Failed(Failure::NoSpace(_))) if keys > 0 => break,
                Err(error) => return Err(format!("after {keys} {order} keys: {error}")),
            }
        }
        for slot in 0..c.initial_members {
            let defragmented =
                c.client(&[slot], 60_000, 60_000, false).cluster().defragment().await;
            defragmented.map_err(|error| format!("n{slot} is not defragmented: {error}"))?;
        }
        let deleted = client.delete_range(KeyRange::prefix("k/")).await;
        deleted.map_err(|error| format!("{keys} {order} keys are not deleted: {error}"))?;
        let until = Instant::now() + RESUME_MAX;
        while let Err(error) = client.put("again", "1").await {
            if Instant::now() > until {
                return Err(format!("writes do not resume after the delete: {error}"));
            }
            c.wait(SAMPLE_EVERY_MS).await;
        }
        println!("{keys} {order} keys filled disks of {FILLED_DISK_MIB} MiB, and were deleted");
    }
    Ok(())
}

/// Writes `--mib`.
async fn overwrite_all(arguments: &Arguments) -> Result<bool, String> {
    let machines = Machines::plain(3, 3).on_mib(DISK_MIB);
    let mut c = Cluster::new(arguments, &machines, World::new(machines.slots, None, true))?;
    if let Err(error) = c.bootstrap().await {
        c.record_failure(error);
    }
    println!("seed {}; {} MiB onto disks of {DISK_MIB} MiB", arguments.seed, arguments.mib);
    let client = c.client_of_all(10_000, 2_000, true);
    let mut seeds = Rng::stream(arguments.seed, Stream::Clients, 0);
    let begun = Instant::now();
    let mut puts = 0;
    let mut peak_bytes = [0; 3];
    let total = arguments.mib * PUTS_PER_MIB;
    while puts < total && c.unexpected_failures.is_empty() {
        let each = (total - puts).min(ROUND_MIB * PUTS_PER_MIB).div_ceil(WRITERS);
        let mut writers = JoinSet::new();
        for _ in 0..WRITERS {
            writers.spawn(overwrite(client.clone(), Rng::new(seeds.next()), each));
        }
        while !writers.is_empty() {
            c.wait(SAMPLE_EVERY_MS).await;
            for (slot, peak) in peak_bytes.iter_mut().enumerate() {
                *peak = c.disk_bytes(slot).max(*peak);
            }
            while let Some(ended) = writers.try_join_next() {
                let (done, failure) = ended.expect("a writer does not panic");
                puts += done;
                if let Some(failure) =
                    failure.filter(|failure| !c.unexpected_failures.contains(failure))
                {
                    c.record_failure(failure);
                }
            }
        }
        let mib = puts / PUTS_PER_MIB;
        let peak_mib = peak_bytes.map(|bytes| bytes >> 20);
        let elapsed = Duration::from_secs(begun.elapsed().as_secs());
        println!("{mib:6} MiB written in {elapsed:?}; peak disk use {peak_mib:?} MiB");
    }
    Ok(c.finish(arguments.keep))
}

/// Returns how many puts succeeded, and the failure that ended them early.
async fn overwrite(client: Client, mut rng: Rng, puts: u64) -> (u64, Option<String>) {
    for done in 0..puts {
        let key = format!("key/{}", rng.below(KEYS));
        if let Err(error) = client.put(key, rng.bytes(VALUE_BYTES)).await {
            return (done, Some(format!("a put failed: {error}")));
        }
    }
    (puts, None)
}
