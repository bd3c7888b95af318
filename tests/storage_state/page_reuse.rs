//! A state within its limit never fills its map, however slow its readers are.

use std::time::Duration;

use chainfire::storage::StateOptions;
use chainfire::types::Operation;
use tempfile::TempDir;
use tokio::time::timeout;

use crate::storage_state::support::{execute, manual_flush, open};
use crate::support::requests::put_request;

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn the_flusher_waits_for_a_slow_reader_instead_of_filling_the_map() {
    let directory = TempDir::new().unwrap();
    let options = StateOptions { map_bytes: 4 << 20, ..manual_flush() };
    let (store, watch) = open(directory.path(), options).unwrap();
    let mut reader = store.view().unwrap();
    // Each flush changes every page of the keys, so together they copy more than the map holds.
    for round in 0..30 {
        for number in 0..60 {
            let key = format!("{number:02}/{round:0197}");
            execute(&store, Operation::Put(put_request(key, "v"))).await;
        }
        let flushed = loop {
            match timeout(Duration::from_millis(100), store.flush()).await {
                Ok(flushed) => break flushed,
                Err(_waits) => drop(std::mem::replace(&mut reader, store.view().unwrap())),
            }
        };
        flushed.unwrap();
    }
    assert!(watch.current().is_none());
}
