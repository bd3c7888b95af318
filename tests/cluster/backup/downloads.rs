//! Snapshot files that take longer to prepare than one call waits.

use std::fs;

use chainfire::client::{Client, Error, SnapshotOpened};
use chainfire::wait::eventually;

use crate::cluster::harness::{Cluster, FailpointHolds};

const POINT: &str = "snapshot.before_sync";

/// Opens a snapshot whose export is held at [`POINT`]. Also returns the index that it must contain.
async fn begin() -> (Cluster, FailpointHolds, u64) {
    let mut cluster = Cluster::new(3);
    let holds = FailpointHolds::new(cluster.directory());
    holds.attach(&mut cluster.nodes[0]);
    cluster.start_all();
    cluster.client().put("key", "value").await.expect("put");
    holds.hold(POINT);
    let opened = cluster.client_of(0).snapshot().open().await.expect("opened");
    let SnapshotOpened::Writing { least_index } = opened else { panic!("{opened:?}") };
    holds.wait_reached(POINT).await;
    (cluster, holds, least_index)
}

/// Returns the number of keys in the snapshot.
async fn finish(client: &Client, index: u64) -> Result<u64, Error> {
    eventually("the export finishes", async || {
        match client.snapshot().open().holding(index).await {
            Ok(SnapshotOpened::Writing { .. }) => None,
            Ok(SnapshotOpened::Ready(info)) => Some(Ok(info.keys)),
            Err(error) => Some(Err(error)),
        }
    })
    .await
}

#[tokio::test]
#[ignore = "slow; run with cargo test -- --ignored"]
async fn a_snapshot_opens_although_each_export_outlasts_a_call() {
    let (cluster, holds, index) = begin().await;
    holds.release(POINT);
    cluster.nodes[0].wait_logged("wrote a snapshot").await;
    // A second export would block forever.
    holds.hold(POINT);
    assert_eq!(finish(&cluster.client_of(0), index).await.expect("opened"), 1);
}

#[tokio::test]
#[ignore = "slow; run with cargo test -- --ignored"]
async fn an_export_that_fails_between_two_calls_is_reported() {
    let (cluster, holds, index) = begin().await;
    let client = cluster.client_of(0);
    for file in fs::read_dir(cluster.nodes[0].data_dir.join("snapshots")).expect("listed") {
        fs::remove_file(file.expect("listed").path()).expect("removed");
    }
    holds.release(POINT);
    let error = finish(&client, index).await.expect_err("its file is gone").to_string();
    assert!(error.contains("No such file"), "{error}");
    assert_eq!(finish(&client, index).await.expect("opened"), 1);
}
