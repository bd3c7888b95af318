//! A large snapshot is sent to a joining node while its source still writes it.

use std::fs;

use crate::harness::{Cluster, Holds, eventually};
use crate::join::{check_equal, metric, put_all};

const MIB: u64 = 1 << 20;
const STATE_MIB: u64 = 40;
/// The file has all its bytes here, and no digest names it yet.
const UNFINISHED: &str = "snapshot.before_sync";
const RECEIVED: &str = "chainfire_snapshot_received_bytes_total";

/// Starts a second node, and returns when it has nearly all of a snapshot that is not finished.
async fn with_a_draft_sent() -> (Cluster, Holds) {
    let mut cluster = Cluster::new(1);
    let holds = Holds::new(cluster.directory());
    holds.govern(&mut cluster.nodes[0]);
    cluster.start_all();
    put_all(&cluster.client(), STATE_MIB, MIB as usize).await;
    // Otherwise the join would use a snapshot that the writes have caused.
    cluster.nodes[0].terminate();
    for file in fs::read_dir(cluster.nodes[0].data_dir.join("snapshots")).expect("listed") {
        fs::remove_file(file.expect("listed").path()).expect("removed");
    }
    holds.hold(UNFINISHED);
    cluster.nodes[0].start();
    cluster.nodes[0].wait_ready();
    let place = cluster.add_joining("n2");
    cluster.nodes[place].start();
    let incoming = cluster.nodes[place].data_dir.join("incoming");
    eventually("the draft arrives", async || {
        let part = fs::read_dir(&incoming).ok()?.next()?.ok()?;
        (part.metadata().ok()?.len() >= STATE_MIB * MIB).then_some(())
    })
    .await;
    (cluster, holds)
}

#[tokio::test(flavor = "multi_thread")]
async fn what_was_sent_during_the_export_is_not_sent_again() {
    let (cluster, holds) = with_a_draft_sent().await;
    holds.release(UNFINISHED);
    cluster.nodes[1].wait_ready();
    let received = metric(&cluster.nodes[1], RECEIVED) as u64;
    assert_eq!(received / MIB, STATE_MIB, "{received} bytes");
    check_equal(&cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_join_survives_the_death_of_either_side_during_the_export() {
    for killed in [0, 1] {
        let (mut cluster, holds) = with_a_draft_sent().await;
        cluster.nodes[killed].kill();
        holds.release(UNFINISHED);
        cluster.nodes[killed].start();
        cluster.nodes[1].wait_ready();
        check_equal(&cluster).await;
        let incoming = cluster.nodes[1].data_dir.join("incoming");
        assert_eq!(fs::read_dir(incoming).expect("listed").count(), 0, "node {killed} was killed");
    }
}
