//! Three nodes with default settings on disks of 1 GiB take many times that in overwrites of 16 MB
//! of live data. No node may exit, and no write may fail.

use std::time::{Duration, Instant};

use chainfire::Client;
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
/// A line is printed after each such amount.
const ROUND_MIB: u64 = 1_024;
const SAMPLE_EVERY_MS: u64 = 100;

/// Writes `--mib`; returns whether all went well.
pub async fn run(arguments: &Arguments) -> Result<bool, String> {
    let machines = Machines::plain(3, 3).on_mib(DISK_MIB);
    let mut c = Cluster::new(arguments, &machines, World::new(machines.slots, None, true))?;
    if let Err(error) = c.bootstrap().await {
        c.surprise(error);
    }
    println!("seed {}; {} MiB onto disks of {DISK_MIB} MiB", arguments.seed, arguments.mib);
    let client = c.client_of_all(10_000, 2_000, true);
    let mut seeds = Rng::stream(arguments.seed, Stream::Crew, 0);
    let (begun, mut puts, mut peak_bytes) = (Instant::now(), 0, [0; 3]);
    let total = arguments.mib * PUTS_PER_MIB;
    while puts < total && c.surprises.is_empty() {
        let each = (total - puts).min(ROUND_MIB * PUTS_PER_MIB).div_ceil(WRITERS);
        let mut writers = JoinSet::new();
        for _ in 0..WRITERS {
            writers.spawn(overwrite(client.clone(), Rng::new(seeds.next()), each));
        }
        while !writers.is_empty() {
            c.rest(SAMPLE_EVERY_MS).await;
            for (slot, peak) in peak_bytes.iter_mut().enumerate() {
                *peak = c.disk_bytes(slot).max(*peak);
            }
            while let Some(ended) = writers.try_join_next() {
                let (done, failure) = ended.expect("a writer does not panic");
                puts += done;
                if let Some(failure) = failure.filter(|failure| !c.surprises.contains(failure)) {
                    c.surprise(failure);
                }
            }
        }
        let (mib, peak_mib) = (puts / PUTS_PER_MIB, peak_bytes.map(|bytes| bytes >> 20));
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
