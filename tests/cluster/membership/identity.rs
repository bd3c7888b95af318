//! Copied and outdated data directories: at most one directory of a node is ever accepted.

use std::fs;
use std::path::{Path, PathBuf};

use crate::cluster::harness::{Cluster, Node};
use crate::cluster::membership::preseeded::copy;

/// The exit code for a data directory that is not its node's most recent one.
const STALE_DIRECTORY_EXIT_CODE: i32 = 14;

/// Creates a node with its own ports on a copy of the data directory of the node at `index`.
fn copied(cluster: &Cluster, index: usize) -> Node {
    let original = &cluster.nodes[index];
    let directory: PathBuf = cluster.directory().join("copy");
    copy(&original.data_dir, &directory.join(&original.name));
    Node::at(&original.name, &directory, &directory.join(&original.name))
}

fn check_rejected(node: &mut Node) {
    assert_eq!(node.wait_exit().code(), Some(STALE_DIRECTORY_EXIT_CODE), "{}", node.log());
    let log = node.log();
    assert!(!log.contains("panicked"), "{log}");
}

async fn check_serves(cluster: &Cluster, key: &'static str) {
    let client = cluster.client();
    client.put(key, "value").await.expect("acknowledged");
    assert_eq!(client.get(key).await.expect("a response").expect("it exists").value, "value");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow; run with cargo test -- --ignored"]
async fn a_copy_is_rejected_while_its_original_runs() {
    let mut cluster = Cluster::start(3);
    let follower = (cluster.leader().await + 1) % 3;
    assert!(cluster.nodes[follower].terminate().success());
    let mut copy = copied(&cluster, follower);
    cluster.nodes[follower].restart();
    cluster.nodes[follower].wait_accepted().await;
    copy.start();
    check_rejected(&mut copy);
    check_serves(&cluster, "after").await;
    assert!(cluster.status_of(follower).await.is_some(), "the original is not disturbed");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow; run with cargo test -- --ignored"]
async fn an_original_is_rejected_while_its_copy_runs() {
    let mut cluster = Cluster::start(3);
    let follower = (cluster.leader().await + 1) % 3;
    assert!(cluster.nodes[follower].terminate().success());
    let mut copy = copied(&cluster, follower);
    copy.start();
    copy.wait_accepted().await;
    cluster.nodes[follower].start();
    check_rejected(&mut cluster.nodes[follower]);
    check_serves(&cluster, "after").await;
    cluster.nodes[follower] = copy;
    cluster.wait_converged().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow; run with cargo test -- --ignored"]
async fn a_paused_original_exits_when_it_resumes_after_its_copy_was_accepted() {
    // The members give up on the original only after their connections to it have timed out.
    let mut cluster = Cluster::new(3).with_default_timers();
    cluster.start_all();
    let follower = (cluster.leader().await + 1) % 3;
    cluster.nodes[follower].pause();
    let mut copy = copied(&cluster, follower);
    copy.use_default_timers();
    copy.start();
    copy.wait_accepted().await;
    cluster.nodes[follower].resume();
    check_rejected(&mut cluster.nodes[follower]);
    check_serves(&cluster, "after").await;
    cluster.nodes[follower] = copy;
    cluster.wait_converged().await;
}

/// Covers both an older copy of the whole directory and an older copy of only the `CLAIM` file.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow; run with cargo test -- --ignored"]
async fn a_directory_restored_from_an_older_copy_is_rejected() {
    let mut cluster = Cluster::start(3);
    let follower = (cluster.leader().await + 1) % 3;
    assert!(cluster.nodes[follower].terminate().success());
    let older = cluster.directory().join("older");
    copy(&cluster.nodes[follower].data_dir, &older);
    cluster.nodes[follower].restart();
    cluster.nodes[follower].wait_accepted().await;
    check_serves(&cluster, "between").await;
    assert!(cluster.nodes[follower].terminate().success());
    let newer = cluster.directory().join("newer");
    copy(&cluster.nodes[follower].data_dir, &newer);

    restore_copy(&older, &cluster.nodes[follower].data_dir);
    cluster.nodes[follower].start();
    check_rejected(&mut cluster.nodes[follower]);
    assert!(
        cluster.nodes[follower].log().contains("is a copy, or was restored from an older copy")
    );

    // No member would give it a healthy state, so it does not wait for one.
    restore_copy(&older, &cluster.nodes[follower].data_dir);
    let current = cluster.nodes[follower].data_dir.join("state/CURRENT");
    fs::write(current, "7 00000000\n").expect("writable");
    cluster.nodes[follower].start();
    check_rejected(&mut cluster.nodes[follower]);
    assert!(cluster.nodes[follower].log().contains("repairing the state"));

    restore_copy(&newer, &cluster.nodes[follower].data_dir);
    fs::copy(older.join("CLAIM"), cluster.nodes[follower].data_dir.join("CLAIM")).expect("copied");
    cluster.nodes[follower].start();
    check_rejected(&mut cluster.nodes[follower]);
    assert!(cluster.nodes[follower].log().contains("CLAIM is older than the state"));

    restore_copy(&newer, &cluster.nodes[follower].data_dir);
    cluster.nodes[follower].restart();
    check_serves(&cluster, "after").await;
    cluster.wait_converged().await;
}

fn restore_copy(from: &Path, to: &Path) {
    fs::remove_dir_all(to).expect("it exists");
    copy(from, to);
}

/// A start that the cluster never learns of must not lock the node out, however often it happens.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow; run with cargo test -- --ignored"]
async fn repeated_starts_without_a_quorum_do_not_lock_a_node_out() {
    let mut cluster = Cluster::start(3);
    for _ in 0..10 {
        for node in &mut cluster.nodes {
            node.kill();
        }
        // The node records a claim on its disk, but there is no quorum to accept it.
        cluster.nodes[0].start();
        cluster.nodes[0].kill();
    }
    cluster.start_all();
    check_serves(&cluster, "after").await;
}
