//! The last phase of a run: the store is filled until it rejects writes, and a delete must make it
//! writable again. All faults have healed by then, so a node that runs out of space and exits fails
//! the run.

use std::time::Duration;

use chainfire::Client;
use chainfire::client::{Error, Failure, Step, Txn};
use chainfire::types::KeyRange;
use chainfire_torture::random::Rng;
use tokio::time::sleep;

use crate::timeline::{abort, count};

const PREFIX: &str = "fill/";
const RETRY_EVERY: Duration = Duration::from_millis(200);

/// Puts long keys with one-byte values. A tombstone contains its key, so deleting them needs space
/// too. Returns whether the write was rejected for lack of space.
pub async fn add_keys(client: Client, mut rng: Rng) -> bool {
    let key_digits = *rng.one_of(&[200, 1_000, 1_900]);
    let puts: Vec<_> =
        (0..64).map(|_| Step::put(format!("{PREFIX}{:0<key_digits$}", rng.next()), "v")).collect();
    match client.txn(Txn::new().then(puts)).await {
        Ok(_) => false,
        Err(Error::Failed(Failure::NoSpace(_))) => true,
        Err(error) => abort("fill", &error.to_string()),
    }
}

/// Deletes those keys, and returns when a write succeeds again.
pub async fn delete_keys(client: Client) {
    if let Err(error) = client.delete_range(KeyRange::prefix(PREFIX)).await {
        abort("delete-when-full", &error.to_string());
    }
    while client.put(PREFIX, "again").await.is_err() {
        sleep(RETRY_EVERY).await;
    }
    count("refusal lifted by a delete", 1);
}
