//! A member whose log was deleted.

use std::fs;
use std::path::Path;

use crate::cluster::backup::{run_ok, text};
use crate::cluster::harness::Cluster;

/// Moves the files of one directory into another.
fn move_files(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("created");
    for entry in fs::read_dir(from).expect("listed").flatten() {
        fs::rename(entry.path(), to.join(entry.file_name())).expect("moved");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow; run with cargo test -- --ignored"]
async fn a_member_without_its_log_elects_no_leader_that_lacks_acknowledged_writes() {
    let mut cluster = Cluster::start(3);
    cluster.client().put("before", "1").await.expect("acknowledged");
    cluster.wait_converged().await;
    cluster.nodes[2].kill();
    cluster.client().put("acknowledged", "1").await.expect("acknowledged");
    cluster.nodes[0].kill();
    cluster.nodes[1].kill();

    let aside = cluster.directory().join("aside");
    let data_dir = cluster.nodes[1].data_dir.clone();
    move_files(&data_dir.join("log"), &aside);
    cluster.nodes[2].start();
    // A refused start must not leave a new log for the next one.
    for _ in 0..2 {
        cluster.nodes[1].start();
        assert!(!cluster.nodes[1].wait_exit().success());
    }
    assert!(cluster.nodes[1].log().contains("Put the files back"), "{}", cluster.nodes[1].log());

    move_files(&aside, &data_dir.join("log"));
    cluster.nodes[1].start();
    let found = cluster.client().get("acknowledged").await.expect("a response");
    assert!(found.is_some());
}

#[tokio::test(flavor = "multi_thread")]
async fn the_state_of_a_member_without_its_log_can_still_be_saved() {
    let mut cluster = Cluster::single_node();
    cluster.client().put("key", "value").await.expect("acknowledged");
    cluster.nodes[0].terminate();
    let data_dir = cluster.nodes[0].data_dir.clone();
    move_files(&data_dir.join("log"), &cluster.directory().join("aside"));

    let file = cluster.directory().join("saved.snap");
    run_ok(&["snapshot", "save", text(&file), "--from-data-dir", text(&data_dir)]);
    assert!(run_ok(&["snapshot", "status", text(&file)]).contains("keys        1\n"));
    cluster.nodes[0].start();
    assert!(!cluster.nodes[0].wait_exit().success());
}
