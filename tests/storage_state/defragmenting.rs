//! Free room goes back to the disk while everybody reads and writes.

use std::path::Path;

use chainfire::machine::StateView;
use chainfire::storage::{DefragmentError, StateStore};
use chainfire::types::{KeyRange, Operation};
use chainfire::wait::wait_for;
use tempfile::TempDir;

use crate::storage_state::crashes::{apply_up_to, crash, goes_on, whole};
use crate::storage_state::support::{execute, hasty, next_index, noise, open, pairs, unhurried};
use crate::support::requests::{compact, delete, put_request};

fn epochs(directory: &Path) -> usize {
    let state = std::fs::read_dir(directory.join("state")).unwrap();
    state.filter(|entry| entry.as_ref().unwrap().file_name() != "CURRENT").count()
}

async fn fill_and_empty(store: &StateStore) {
    for number in 0..800 {
        let value = noise(number % 7).repeat(8);
        execute(store, Operation::Put(put_request(format!("big/{number}"), value))).await;
    }
    execute(store, delete(KeyRange::prefix("big/"))).await;
    // A tombstone at the very revision would stay.
    execute(store, Operation::Put(put_request("after", "it"))).await;
    execute(store, compact(store.view().unwrap().revision())).await;
    store.flush().await.unwrap();
    wait_for("compaction has finished", || store.stats().unwrap().versions < 800);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_file_shrinks_while_others_read_and_write() {
    let directory = TempDir::new().unwrap();
    let (store, watch) = open(directory.path(), hasty()).unwrap();
    apply_up_to(&store, 200).await;
    let everything = KeyRange::all();
    let old = store.view().unwrap();
    let seen = pairs(&old, &everything, old.revision());
    let writer = {
        let store = store.clone();
        tokio::spawn(async move {
            for _ in 0..150 {
                apply_up_to(&store, next_index(&store) + 10).await;
            }
        })
    };
    let mut times = 0;
    while !writer.is_finished() {
        store.defragment().await.unwrap();
        times += 1;
    }
    assert!(times > 1, "nothing was written meanwhile");
    writer.await.unwrap();
    assert_eq!(pairs(&old, &everything, old.revision()), seen);
    assert_eq!(whole(&store), Some(1_699));
    assert_eq!(epochs(directory.path()), 1);
    assert!(watch.current().is_none());
    goes_on(store, directory.path()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_was_deleted_and_compacted_takes_no_room_any_more() {
    let directory = TempDir::new().unwrap();
    let (store, _watch) = open(directory.path(), hasty()).unwrap();
    fill_and_empty(&store).await;
    let done = store.defragment().await.unwrap();
    assert!(done.after_bytes * 4 < done.before_bytes, "{done:?}");
    assert_eq!(store.stats().unwrap().file_bytes, done.after_bytes);
    let revision = store.view().unwrap().revision();
    drop(store);
    let (store, _watch) = open(directory.path(), hasty()).unwrap();
    assert_eq!(store.view().unwrap().revision(), revision);
}

#[tokio::test(flavor = "multi_thread")]
async fn one_copy_is_made_at_a_time_and_nobody_queues_for_another() {
    let directory = TempDir::new().unwrap();
    let (store, _watch) = open(directory.path(), hasty()).unwrap();
    fill_and_empty(&store).await;
    let asked = (0..32).map(|_| {
        let store = store.clone();
        tokio::spawn(async move { store.defragment().await })
    });
    let mut done = 0;
    for asked in asked.collect::<Vec<_>>() {
        match asked.await.unwrap() {
            Ok(_) => done += 1,
            Err(refused) => assert!(matches!(refused, DefragmentError::Busy), "{refused}"),
        }
    }
    assert!((1..32).contains(&done), "{done} copies");
}

#[tokio::test]
async fn killed_in_a_defragmentation_the_old_file_or_the_new_one_is_the_state() {
    for point in ["defragment.copied", "defragment.before_switch", "defragment.after_switch"] {
        let directory = TempDir::new().unwrap();
        let durable = crash("defragment", point, directory.path(), None);
        let (store, _watch) = open(directory.path(), unhurried()).unwrap();
        assert!(whole(&store) >= durable, "{point}");
        assert_eq!(epochs(directory.path()), 1, "{point}");
        goes_on(store, directory.path()).await;
    }
}
