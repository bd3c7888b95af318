//! Writes the initial data before the clients start.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use chainfire::Client;
use chainfire::client::{Step, Txn};

use crate::endpoints::Endpoints;
use crate::history::{Kind, Op, Outcome, Workload};
use crate::random::{Rng, Stream};
use crate::workload::{ACCOUNTS, ACCOUNTS_TOTAL};

const START_MAX: Duration = Duration::from_secs(30);
/// Large values: 80 MB that do not compress well.
const PRELOADED_KEYS: u64 = 20_000;
const PRELOADED_WORDS: u64 = 250;
const KEYS_PER_TRANSACTION: u64 = 100;

/// Writes the accounts, and with `preload` the large values.
pub async fn write(
    c: &Endpoints,
    initial_members: usize,
    preload: bool,
    seed: u64,
) -> Result<(), String> {
    let initial_members: Vec<usize> = (0..initial_members).collect();
    let client = c.client(&initial_members, 3_000, 1_000, true);
    let balance = (ACCOUNTS_TOTAL / i64::from(ACCOUNTS)).to_string();
    let accounts = (0..ACCOUNTS).map(|i| (format!("b/{i}"), balance.clone())).collect();
    put_all(c, &client, Workload::Bank, accounts).await?;
    if preload {
        let mut rng = Rng::stream(seed, Stream::Clients, 1);
        for first in (0..PRELOADED_KEYS).step_by(KEYS_PER_TRANSACTION as usize) {
            let mut payload = || -> String {
                (0..PRELOADED_WORDS).map(|_| format!("{:016x}", rng.next())).collect()
            };
            let keys = first..first + KEYS_PER_TRANSACTION;
            let pairs = keys.map(|i| (format!("p/{i:06}"), payload())).collect();
            put_all(c, &client, Workload::Set, pairs).await?;
        }
        c.world.preloaded.store(PRELOADED_KEYS, Ordering::Relaxed);
    }
    Ok(())
}

/// Puts pairs in one transaction, as soon as the cluster accepts writes.
async fn put_all(
    c: &Endpoints,
    client: &Client,
    workload: Workload,
    pairs: Vec<(String, String)>,
) -> Result<(), String> {
    let world = &c.world;
    let begun = Instant::now();
    let mut op = Op::new(0, workload, Kind::Write, world.now());
    let mut texts = vec![];
    for (key, payload) in pairs {
        let (value, text) = world.names.new_value(&payload);
        op.puts.push((world.names.key(&key), value));
        texts.push((key, text));
    }
    loop {
        let puts = texts.iter().map(|(key, text)| Step::put(key.clone(), text.clone()));
        // The client retries under the same request ID. A new request could be applied twice.
        let sent = client.txn(Txn::new().then(puts)).timeout(START_MAX).await;
        match sent {
            Ok(response) => {
                op.revision = response.revision;
                break;
            }
            Err(chainfire::client::Error::Failed(_)) if begun.elapsed() < START_MAX => {
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
            Err(error) => return Err(format!("the cluster does not start: {error}")),
        }
    }
    op.outcome = Outcome::Ok;
    op.returned_at = world.now();
    world.history.lock().unwrap().push(op);
    Ok(())
}
