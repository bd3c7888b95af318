//! A leader that cannot serve does not block an election.

use std::path::Path;
use std::time::Duration;

use tokio::time::Instant;

use super::reads::{config, start};
use crate::auth::cluster_key::CLUSTER_KEY_FILE;
use crate::config::{NodeConfig, RaftConfig};
use crate::wait::{WAIT_MAX, eventually};

/// These tests wait for Raft's timers to fire.
fn with_default_timers(parent: &Path, name: &str) -> NodeConfig {
    NodeConfig { raft: RaftConfig::default(), ..config(parent, name) }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_sole_voter_serves_again_after_a_transfer_to_a_member_that_has_left() {
    let directory = tempfile::tempdir().expect("a directory");
    let node = start(with_default_timers(directory.path(), "leader")).await;
    let raft = node.handles().raft.clone();
    let members = node.handles().members.clone();
    let term = raft.status().term;
    assert!(!members.hand_over_to(2, Instant::now() + Duration::from_millis(100)).await);
    eventually("it serves in a new term", async || {
        raft.status().term != term && raft.read_barrier(Instant::now() + WAIT_MAX).await.is_ok()
    })
    .await;
    drop((raft, members));
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
#[ignore = "slow; run with cargo test -- --ignored"]
async fn a_leader_without_a_quorum_sends_no_heartbeats() {
    let directory = tempfile::tempdir().expect("a directory");
    let mut nodes = vec![start(with_default_timers(directory.path(), "n1")).await];
    for name in ["n2", "n3", "n4"] {
        let mut joining = with_default_timers(directory.path(), name);
        joining.auth.cluster_key = Some(directory.path().join("n1").join(CLUSTER_KEY_FILE));
        joining.join = vec![nodes[0].client_addr().to_string()];
        nodes.push(start(joining).await);
    }
    assert_eq!(nodes[0].handles().members.voters().await.expect("it runs").len(), 4);
    nodes.sort_by_cached_key(|node| {
        let status = node.handles().raft.status();
        status.leader_id != Some(status.node_id)
    });
    for node in nodes.split_off(2) {
        node.shutdown().await;
    }
    // openraft pauses its heartbeats for only one such interval at a time.
    let interval_ms =
        with_default_timers(directory.path(), "n1").raft.quorum_loss_probe_interval_ms;
    eventually("the follower is free to vote", async || {
        nodes[1].handles().members.unheard() >= Duration::from_millis(2 * interval_ms)
    })
    .await;
    for node in nodes {
        node.shutdown().await;
    }
}
