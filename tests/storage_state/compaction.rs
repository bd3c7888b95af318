//! Which versions compaction removes from disk, and when.

use chainfire::machine::StateView;
use chainfire::types::{KeyRange, Revision};
use chainfire::wait::wait_for;
use tempfile::TempDir;

use crate::storage_state::support::{
    apply, command, eager_flush, entry, execute, manual_flush, open, pairs, value,
};
use crate::support::requests::{compact, delete, put};

#[tokio::test]
async fn a_tombstone_at_the_compacted_revision_stays_until_the_next_compaction() {
    let path = TempDir::new().unwrap();
    let (store, _watch) = open(path.path(), manual_flush()).unwrap();
    let kept = |keys, versions| {
        wait_for("compaction has finished", || {
            let stats = store.stats().unwrap();
            (stats.keys, stats.versions) == (keys, versions)
        });
    };
    execute(&store, put("a", "1")).await; // 2
    execute(&store, put("b", "1")).await; // 3
    execute(&store, delete(KeyRange::single("a"))).await; // 4
    execute(&store, put("b", "2")).await; // 5
    store.flush().await.unwrap();
    kept(2, 4);
    execute(&store, compact(4)).await;
    store.flush().await.unwrap();
    kept(2, 3); // a's tombstone at 4, b at 3 and 5
    execute(&store, compact(5)).await;
    store.flush().await.unwrap();
    kept(1, 1);
    execute(&store, put("a", "again")).await; // 6
    store.flush().await.unwrap();
    let view = store.view().unwrap();
    assert_eq!(value(&view, "a").unwrap(), "again");
    let meta = view.current(b"a").unwrap().unwrap();
    assert_eq!((meta.version, meta.create_revision), (1, 6));
    let keys: Vec<_> = pairs(&view, &KeyRange::all(), 5).into_keys().collect();
    assert_eq!(keys, ["b"]);
}

#[tokio::test]
async fn an_interrupted_compaction_finishes_after_a_restart() {
    let path = TempDir::new().unwrap();
    let (store, _watch) = open(path.path(), manual_flush()).unwrap();
    // Far more versions than one compaction step visits.
    let puts = (0..25_000).map(|index| entry(index, &command(put("key", "value"))));
    apply(&store, puts).await.unwrap();
    store.flush().await.unwrap();
    execute(&store, compact(24_000)).await;
    // A shutdown persists the compact revision, but runs only one step of the removal.
    store.shutdown();
    let left = store.stats().unwrap().versions;
    assert!(left > 1_001, "{left} versions");
    drop(store);
    let (store, _watch) = open(path.path(), eager_flush()).unwrap();
    wait_for("compaction has finished", || store.stats().unwrap().versions == 25_001 - 24_000 + 1);
    let view = store.view().unwrap();
    for at in [24_000, 24_001, 25_001] {
        let found = pairs(&view, &KeyRange::all(), at);
        assert_eq!(found[&b"key"[..]].0.mod_revision.main, at);
    }
}

#[tokio::test]
async fn compacted_events_are_readable_until_they_are_removed() {
    let path = TempDir::new().unwrap();
    let (store, _watch) = open(path.path(), manual_flush()).unwrap();
    for value in ["1", "2", "3"] {
        execute(&store, put("k", value)).await;
    }
    let last = store.applied().borrow().revision;
    execute(&store, compact(last)).await;
    let view = store.view().unwrap();
    assert_eq!((view.compact_revision(), view.first_complete_revision().unwrap()), (last, 0));
    let from = Revision::new(2, 0);
    assert_eq!(view.events(from, last, usize::MAX).unwrap().events.len(), 3);

    store.flush().await.unwrap();
    wait_for("compaction has finished", || {
        store.view().unwrap().first_complete_revision().unwrap() == last
    });
    assert_eq!(
        view.events(from, last, usize::MAX).unwrap().events.len(),
        3,
        "an old view is unchanged"
    );
    let view = store.view().unwrap();
    let from = Revision::new(last, 0);
    assert_eq!(view.events(from, last, usize::MAX).unwrap().events.len(), 1);
}
