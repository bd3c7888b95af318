//! Snapshot files that take longer to prepare than one call waits.

use std::fs;

use chainfire::client::{Client, Error, SnapshotOpened};

use crate::harness::{Cluster, Holds, eventually};

async fn begin(client: &Client) -> u64 {
    match client.snapshot().open().await.expect("opened") {
        SnapshotOpened::Writing { least_index } => least_index,
        SnapshotOpened::Ready(_) => panic!("the export was not delayed"),
    }
}

/// Returns the number of keys in the snapshot.
async fn finish(client: &Client, index: u64) -> Result<u64, Error> {
    eventually("the export to end", async || match client.snapshot().open().holding(index).await {
        Ok(SnapshotOpened::Writing { .. }) => None,
        Ok(SnapshotOpened::Ready(info)) => Some(Ok(info.keys)),
        Err(error) => Some(Err(error)),
    })
    .await
}

#[tokio::test]
async fn a_snapshot_opens_although_each_export_outlasts_a_call() {
    let mut cluster = Cluster::new(3);
    let config = "[raft]\nround_trip_max_ms = 2000\nquorum_loss_probe_interval_ms = 8000\n";
    cluster.nodes.iter_mut().for_each(|node| node.set_config(config));
    cluster.start_all();
    let leader = cluster.leader().await;
    let client = cluster.client_of(leader);
    client.put("key", "value").await.expect("put");
    // Each export waits for this member's state hash.
    cluster.nodes[(leader + 1) % 3].pause();
    assert_eq!(finish(&client, begin(&client).await).await.expect("opened"), 1);
}

#[tokio::test]
async fn an_export_that_fails_between_two_calls_is_reported() {
    const POINT: &str = "snapshot.before_sync";
    let mut cluster = Cluster::new(1);
    let holds = Holds::new(cluster.directory());
    holds.govern(&mut cluster.nodes[0]);
    cluster.start_all();
    let client = cluster.client();
    client.put("key", "value").await.expect("put");
    holds.hold(POINT);
    let index = begin(&client).await;
    holds.wait_reached(POINT).await;
    for file in fs::read_dir(cluster.nodes[0].data_dir.join("snapshots")).expect("listed") {
        fs::remove_file(file.expect("listed").path()).expect("removed");
    }
    holds.release(POINT);
    let error = finish(&client, index).await.expect_err("its file is gone").to_string();
    assert!(error.contains("No such file"), "{error}");
    assert_eq!(finish(&client, index).await.expect("opened"), 1);
}
