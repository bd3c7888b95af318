//! Tests of orders in which a node's tasks and threads may see each other's changes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use futures_util::FutureExt as _;
use tokio::net::TcpListener;
use tokio::time::timeout;

use super::preseeding::{fill, joiner_as, leader};
use crate::config::NodeConfig;
use crate::machine::StateView as _;
use crate::node::Node;
use crate::rpc::peer::AppendRequest;
use crate::runtime::start_blocking;
use crate::types::{
    Distrust, LogEntry, LogEntryPayload, LogId, MembershipConfig, NodeId, PeerAddress, Vote,
};
use crate::wait::eventually;

/// Returns a listener that never responds, and its address.
async fn silent_peer() -> (TcpListener, String) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("bound").to_string();
    (listener, address)
}

/// Runs on one thread, so that openraft has not seen the change when its caller gives up.
#[tokio::test]
async fn an_abandoned_membership_change_is_settled_before_the_next_decision() {
    let directory = tempfile::tempdir().expect("a directory");
    let node = leader(directory.path()).await;
    let (_listener, address) = silent_peer().await;
    let raft = node.handles().raft.clone();
    let members = node.handles().members.clone();
    assert!(raft.add_unseeded_learner(2, address).now_or_never().is_none());
    raft.await_committed_membership().await;
    assert_eq!(Vec::from_iter(members.list().iter().map(|member| member.id)), [1, 2]);
    drop((raft, members));
    node.shutdown().await;
}

/// Runs on one thread, so that each node has reacted to a change before the test continues.
#[tokio::test]
async fn members_that_are_trusted_again_replace_a_silent_leader() {
    const SILENT: NodeId = 9;
    let directories = [(); 3].map(|()| tempfile::tempdir().expect("a directory"));
    let first = leader(directories[0].path()).await;
    let (_listener, address) = silent_peer().await;
    let mut nodes = Vec::new();
    for (id, directory) in (2..).zip(&directories[1..]) {
        let mut config = NodeConfig::for_test(directory.path());
        config.raft = crate::config::RaftConfig::default();
        // openraft's own timer then starts no election for 35 s.
        config.raft.round_trip_max_ms = 10_000;
        config.raft.quorum_loss_probe_interval_ms = 40_000;
        nodes.push(joiner_as(config, &first, id).await);
    }
    let addresses = nodes.iter().map(|node| (node.id(), node.peer_addr().to_string()));
    let named = |(id, peer_addr)| (id, PeerAddress { name: format!("n{id}"), peer_addr });
    let members: BTreeMap<_, _> = addresses.chain([(SILENT, address)]).map(named).collect();
    let voter_sets = vec![BTreeSet::from_iter(members.keys().copied())];
    let payload = LogEntryPayload::Membership(MembershipConfig { voter_sets, nodes: members });
    let append = AppendRequest {
        vote: Vote { term: 1, node_id: SILENT, committed: true },
        prev_log_id: None,
        entries: vec![LogEntry { log_id: LogId { term: 1, index: 0 }, payload }],
        leader_commit: None,
    };
    let follows = |node: &Node| node.handles().raft.leader_id() == Some(SILENT);
    for node in &nodes {
        node.handles().raft.trust().distrust(Distrust::Verifying);
        node.handles().raft.peers().append(append.clone()).await.expect("appended");
    }
    eventually("the leader has been silent for a while", async || {
        let is_silent = |node: &Node| node.handles().members.unheard() > Duration::from_secs(1);
        nodes.iter().all(|node| follows(node) && is_silent(node))
    })
    .await;
    for node in &nodes {
        node.handles().raft.trust().clear_distrust(Distrust::Verifying.name());
    }
    let elected = eventually("one of them leads", async || {
        nodes.iter().any(|node| node.handles().raft.is_leader())
    });
    timeout(Duration::from_secs(30), elected).await.expect("they do not wait for openraft's timer");
    for node in nodes.into_iter().chain([first]) {
        node.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
#[ignore = "slow; run with cargo test -- --ignored"]
async fn a_status_is_never_older_than_a_read_before_it() {
    let directory = tempfile::tempdir().expect("a directory");
    let node = leader(directory.path()).await;
    let is_writing = Arc::new(AtomicBool::new(true));
    let raft = node.handles().raft.clone();
    let goes_on = Arc::clone(&is_writing);
    let reader = start_blocking(move || {
        let mut behind = Vec::new();
        while goes_on.load(Relaxed) {
            let read = raft.view().expect("a view").revision();
            behind.extend(Some((read, raft.status().revision)).filter(|(read, then)| then < read));
        }
        behind
    });
    fill(&node, 10_000, 8).await;
    is_writing.store(false, Relaxed);
    assert_eq!(reader.await.first(), None);
    node.shutdown().await;
}
