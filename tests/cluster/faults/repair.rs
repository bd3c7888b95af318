//! Nodes with a corrupt or diverged state repair it from other members, and serve nothing until
//! they have.

use std::fs::{self, OpenOptions};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use chainfire::client::Client;
use chainfire::types::KeyValue;
use chainfire::wait::eventually;

use crate::cluster::backup::{run_ok, text};
use crate::cluster::harness::{Cluster, Node, dump, put_concurrently};

const KEYS: usize = 200;

async fn fill(client: &Client, prefix: &str) {
    let pair = |number| (format!("{prefix}-{number:04}"), format!("value {number}").into_bytes());
    put_concurrently(client, (0..KEYS).map(pair)).await;
}

/// Returns the state's database file. Each installed snapshot gets a new numbered directory, an
/// *epoch*, and the file `state/CURRENT` holds the number of the one in use.
fn state_file(data_dir: &Path) -> PathBuf {
    let current = fs::read_to_string(data_dir.join("state/CURRENT")).expect("an epoch is current");
    let (epoch, _) = current.split_once(' ').expect("a number and a checksum");
    data_dir.join("state").join(epoch).join("data.mdb")
}

/// Overwrites both of LMDB's meta pages, so that the state fails to open.
fn damage_state(node: &Node) {
    let path = state_file(&node.data_dir);
    let file = OpenOptions::new().write(true).open(&path).expect("the state is there");
    for page in [0, 4096] {
        file.write_all_at(&[0xa5; 64], page + 16).expect("writable");
    }
}

async fn contents_of(cluster: &Cluster, index: usize) -> Vec<KeyValue> {
    dump(&cluster.client_of(index)).await.expect("read through the node itself")
}

/// Checks that the node at `index` has the same data as another member and counts toward the
/// quorum.
async fn check_healthy(cluster: &mut Cluster, index: usize) {
    cluster.wait_converged().await;
    let expected = contents_of(cluster, (index + 1) % 3).await;
    assert_eq!(contents_of(cluster, index).await, expected);
    let status = cluster.status_of(index).await.expect("the node responds");
    assert_eq!(status.untrusted, []);
    cluster.nodes[(index + 1) % 3].kill();
    let client = cluster.client();
    client.put("counts", "again").await.expect("two of three are a quorum");
    cluster.nodes[(index + 1) % 3].start();
    cluster.nodes[(index + 1) % 3].wait_ready();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow; run with cargo test -- --ignored"]
async fn a_follower_whose_state_does_not_open_repairs_it_before_it_serves() {
    let mut cluster = Cluster::start(3);
    let client = cluster.client();
    fill(&client, "before").await;
    let follower = (cluster.leader().await + 1) % 3;
    cluster.client_of(follower).snapshot().open().await.expect("a file is written");
    assert!(cluster.nodes[follower].terminate().success());
    fill(&client, "meanwhile").await;
    damage_state(&cluster.nodes[follower]);
    let incoming = cluster.nodes[follower].data_dir.join("incoming");
    for attempt in 0..5 {
        // Simulate interrupted transfers, each of a different snapshot.
        fs::write(incoming.join(format!("{attempt:064}.part")), "a part").expect("writable");
    }
    cluster.nodes[follower].start();
    cluster.nodes[follower].wait_ready();
    assert!(cluster.nodes[follower].log().contains("the state was replaced by a healthy one"));
    assert!(fs::read_dir(incoming).expect("a directory").count() <= 1, "the disk would fill up");
    let files = fs::read_dir(cluster.nodes[follower].data_dir.join("snapshots")).expect("listed");
    assert_eq!(files.count(), 0, "a snapshot of the untrusted state could be sent to others");
    check_healthy(&mut cluster, follower).await;

    // The repaired state survives a restart.
    cluster.nodes[follower].restart();
    cluster.nodes[follower].wait_ready();
    check_healthy(&mut cluster, follower).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow; run with cargo test -- --ignored"]
async fn a_corrupt_record_that_the_replay_at_startup_reads_is_repaired() {
    const VALUE: &str = "a value that the next put returns";
    let mut cluster = Cluster::start(3);
    let client = cluster.client();
    client.put("replayed", VALUE).await.expect("written");
    cluster.wait_converged().await;
    // A clean stop flushes the first put, and a kill leaves the others only in the log.
    assert!(cluster.nodes[1].terminate().success());
    cluster.nodes[1].start();
    cluster.nodes[1].wait_ready();
    for _ in 0..3 {
        client.put("replayed", VALUE).prev_kv().await.expect("written");
        cluster.wait_converged().await;
    }
    cluster.nodes[1].kill();
    let path = state_file(&cluster.nodes[1].data_dir);
    let file = OpenOptions::new().write(true).open(&path).expect("the state is there");
    for (offset, bytes) in (0..).zip(fs::read(&path).expect("readable").windows(VALUE.len())) {
        if bytes == VALUE.as_bytes() {
            file.write_all_at(b"A", offset).expect("writable");
        }
    }
    cluster.nodes[1].start();
    cluster.nodes[1].wait_ready();
    // On a slow machine every put may have been flushed, and only a read finds the damage.
    let _may_be_refused = cluster.client_of(1).get("replayed").await;
    wait_repaired(&cluster, 1).await;
    check_healthy(&mut cluster, 1).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow; run with cargo test -- --ignored"]
async fn a_corrupt_current_file_is_repaired() {
    let mut cluster = Cluster::start(3);
    fill(&cluster.client(), "before").await;
    assert!(cluster.nodes[1].terminate().success());
    fs::write(cluster.nodes[1].data_dir.join("state/CURRENT"), "7 00000000\n").expect("writable");
    cluster.nodes[1].start();
    cluster.nodes[1].wait_ready();
    check_healthy(&mut cluster, 1).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow; run with cargo test -- --ignored"]
async fn two_corrupt_members_repair_from_the_third_without_a_leader() {
    let mut cluster = Cluster::start(3);
    fill(&cluster.client(), "before").await;
    cluster.wait_converged().await;
    for node in &mut cluster.nodes {
        assert!(node.terminate().success());
    }
    damage_state(&cluster.nodes[0]);
    damage_state(&cluster.nodes[2]);
    // Start the corrupt members first. They wait for a healthy member, and report why.
    cluster.nodes[0].start();
    cluster.nodes[2].start();
    for damaged in [0, 2] {
        cluster.nodes[damaged].wait_logged("repairing the state").await;
        let ready = http(&cluster.nodes[damaged], "/readyz").await;
        assert!(ready.starts_with("HTTP/1.1 503"), "{ready}");
        assert!(ready.contains("state is untrusted"), "{ready}");
        let metrics = http(&cluster.nodes[damaged], "/metrics").await;
        assert!(metrics.contains("chainfire_untrusted{reason=\"state_damaged\"} 1"), "{metrics}");
        assert!(cluster.nodes[damaged].is_running());
        cluster.nodes[damaged].wait_logged("cannot get a healthy state").await;
        let mut each = cluster.client_of(damaged).cluster().status_of_each().await;
        let refused = each.remove(0).1.expect_err("it serves no client");
        assert!(refused.to_string().contains("is repairing it from its peers"), "{refused}");
    }
    cluster.nodes[1].start();
    for node in &cluster.nodes {
        node.wait_ready();
    }
    check_healthy(&mut cluster, 0).await;
    let metrics = http(&cluster.nodes[2], "/metrics").await;
    assert!(metrics.contains("chainfire_heals_total{outcome=\"healed\"} 1"), "{metrics}");
    assert!(metrics.contains("chainfire_untrusted{reason=\"state_damaged\"} 0"), "{metrics}");
}

#[test]
fn a_single_node_with_a_corrupt_state_exits_with_the_reason() {
    let mut cluster = Cluster::single_node();
    let node = &mut cluster.nodes[0];
    assert!(node.terminate().success());
    damage_state(node);
    for _ in 0..2 {
        node.start();
        assert_eq!(node.wait_exit().code(), Some(18));
        let log = node.log();
        let line = log.lines().last().expect("an error line");
        assert!(line.contains("no other member is known to repair it from"), "{line}");
        assert!(line.contains("chainfire snapshot restore"), "{line}");
    }
}

/// Waits until the node has replaced its state and responds again.
async fn wait_repaired(cluster: &Cluster, index: usize) {
    eventually("the node replaces its state", async || {
        let replaced =
            cluster.nodes[index].log().contains("the state was replaced by a healthy one");
        let status = cluster.status_of(index).await?;
        (replaced && status.untrusted.is_empty()).then_some(())
    })
    .await;
}

/// Starts three nodes. The one at `index` diverges when it applies a put of the key "wrong".
fn start_with_diverging_node(index: usize) -> Cluster {
    let mut cluster = Cluster::new(3);
    cluster.nodes[index].set_environment("CHAINFIRE_DECIDES_OTHERWISE", "wrong");
    cluster.start_all();
    cluster
}

#[cfg(debug_assertions)]
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow; run with cargo test -- --ignored"]
async fn a_diverged_follower_is_detected_by_comparison_and_repaired() {
    let mut cluster = start_with_diverging_node(2);
    let client = cluster.client();
    make_leader(&cluster, 0).await;
    let pid = cluster.nodes[2].pid();
    client.put("wrong", "right").await.expect("written");
    wait_repaired(&cluster, 2).await;
    assert_eq!(cluster.nodes[2].pid(), pid, "the process did not restart");
    assert!(cluster.nodes[2].log().contains("its state differs from the majority's"));
    check_healthy(&mut cluster, 2).await;
}

#[cfg(debug_assertions)]
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow; run with cargo test -- --ignored"]
async fn a_diverged_leader_transfers_leadership_and_is_repaired() {
    let mut cluster = start_with_diverging_node(1);
    let client = cluster.client();
    make_leader(&cluster, 1).await;
    client.put("wrong", "right").await.expect("written");
    wait_repaired(&cluster, 1).await;
    assert!(cluster.nodes[1].log().contains("handing over leadership"));
    let read = client.get("wrong").await.expect("read").expect("it exists");
    assert_eq!(read.value, "right");
    check_healthy(&mut cluster, 1).await;
}

#[cfg(debug_assertions)]
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow; run with cargo test -- --ignored"]
async fn a_diverged_member_serves_no_snapshot() {
    let mut cluster = start_with_diverging_node(2);
    let client = cluster.client();
    make_leader(&cluster, 0).await;
    client.put("wrong", "right").await.expect("written");
    // Save immediately, before the periodic comparison of states has run.
    let backup = cluster.directory().join("backup.snap");
    let endpoint = cluster.nodes[2].client.to_string();
    run_ok(&["--endpoints", &endpoint, "--timeout", "60s", "snapshot", "save", text(&backup)]);
    let saved = fs::read(&backup).expect("saved");
    let has = |value: &[u8]| saved.windows(value.len()).any(|bytes| bytes == value);
    assert!(has(b"right"), "short values appear verbatim in a snapshot");
    assert!(!has(b"otherwise"), "the snapshot was saved before the repair");
    assert!(cluster.nodes[2].log().contains("its state differs from the majority's"));
    check_healthy(&mut cluster, 2).await;
}

/// docs/operations/repair.md has the operator save each member's state to find the correct one.
#[cfg(debug_assertions)]
#[tokio::test(flavor = "multi_thread")]
async fn each_member_serves_a_snapshot_when_no_state_has_a_majority() {
    let mut cluster = Cluster::new(2);
    cluster.nodes[1].set_environment("CHAINFIRE_DECIDES_OTHERWISE", "wrong");
    cluster.start_all();
    cluster.client().put("wrong", "right").await.expect("written");
    for (index, value) in [(0, "right"), (1, "otherwise")] {
        let saved = cluster.directory().join(format!("{index}.snap"));
        let endpoint = cluster.nodes[index].client.to_string();
        run_ok(&["--endpoints", &endpoint, "--timeout", "60s", "snapshot", "save", text(&saved)]);
        let saved = fs::read(&saved).expect("saved");
        assert!(saved.windows(value.len()).any(|bytes| bytes == value.as_bytes()), "{value}");
    }
}

async fn make_leader(cluster: &Cluster, index: usize) {
    let client = cluster.client();
    eventually("the node leads", async || {
        if cluster.leader().await == index {
            return Some(());
        }
        let to = Some(cluster.nodes[index].name.clone());
        // The transfer is rejected while the node lags. The next round retries it.
        let _ = client.cluster().move_leader(to).await;
        None
    })
    .await;
}

const VALUE: &str = "a value that is looked for in the file of the state";

/// Returns a cluster and its follower, in whose state file [`VALUE`] was damaged while it runs.
async fn damaged_while_running() -> (Cluster, usize) {
    let mut cluster = Cluster::start(3);
    let client = cluster.client();
    client.put("looked-for", VALUE).await.expect("written");
    fill(&client, "others").await;
    let index = (cluster.leader().await + 1) % 3;
    // The scrub would race with the operation that is expected to find the damage.
    cluster.nodes[index].set_config("[storage]\nscrub_bytes_per_second = 0\n");
    // The restart clears the node's memory, so that it reads the value from the file.
    cluster.nodes[index].restart();
    cluster.wait_converged().await;
    let path = state_file(&cluster.nodes[index].data_dir);
    let offsets = eventually("the value is in the file", async || {
        let bytes = fs::read(&path).expect("the state is there");
        let found = bytes.windows(VALUE.len()).enumerate();
        let found: Vec<_> =
            found.filter(|(_, window)| *window == VALUE.as_bytes()).map(|(at, _)| at).collect();
        (!found.is_empty()).then_some(found)
    })
    .await;
    let file = OpenOptions::new().write(true).open(&path).expect("the state is there");
    for offset in offsets {
        file.write_all_at(b"A", offset as u64).expect("writable");
    }
    (cluster, index)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow; run with cargo test -- --ignored"]
async fn damage_that_a_defragmentation_finds_is_repaired() {
    let (cluster, index) = damaged_while_running().await;
    cluster.client_of(index).cluster().defragment().await.expect_err("the state is damaged");
    wait_repaired(&cluster, index).await;
    assert_eq!(contents_of(&cluster, index).await, contents_of(&cluster, (index + 1) % 3).await);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow; run with cargo test -- --ignored"]
async fn a_state_that_is_older_than_the_start_of_the_log_is_repaired() {
    let mut cluster = Cluster::new(3);
    cluster.nodes[2].set_config(
        "[raft]\nlog_bytes_max = 1048576\nlog_kept_entries = 0\nsnapshot_every_entries = 10\n",
    );
    cluster.start_all();
    assert!(cluster.nodes[2].terminate().success());
    let path = state_file(&cluster.nodes[2].data_dir);
    let old = fs::read(&path).expect("the state is there");
    cluster.nodes[2].restart();
    let purged = "chainfire_raft_purged_log_index";
    let before = cluster.status_of(2).await.expect("the node responds").applied_index;
    eventually("the log is purged", async || {
        cluster.client().put("key", vec![7; 100_000]).await.expect("written");
        (crate::cluster::membership::join::metric(&cluster.nodes[2], purged) > before as f64)
            .then_some(())
    })
    .await;
    assert!(cluster.nodes[2].terminate().success());
    fs::write(state_file(&cluster.nodes[2].data_dir), old).expect("writable");
    cluster.nodes[2].restart();
    assert!(cluster.nodes[2].log().contains("which the log has purged"));
    cluster.wait_converged().await;
    assert_eq!(contents_of(&cluster, 2).await, contents_of(&cluster, 0).await);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow; run with cargo test -- --ignored"]
async fn a_page_corrupted_under_a_running_node_returns_no_wrong_value_and_is_repaired() {
    let (mut cluster, index) = damaged_while_running().await;
    let client = cluster.client_of(index);
    // The first reads may find the value in memory, if the node has replayed it at its start.
    eventually("the value is read through the repaired node", async || {
        let read = client.get("looked-for").await.ok()?;
        assert_eq!(read.expect("it exists").value, VALUE);
        cluster.nodes[index].log().contains("the state was replaced by a healthy one").then_some(())
    })
    .await;
    wait_repaired(&cluster, index).await;
    check_healthy(&mut cluster, index).await;
}

/// Waits until the node's HTTP listener is up, and returns its response to a GET.
async fn http(node: &Node, path: &str) -> String {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    eventually("the node responds over HTTP", async || {
        let mut stream = tokio::net::TcpStream::connect(node.http).await.ok()?;
        let request =
            format!("GET {path} HTTP/1.1\r\nHost: {}\r\nConnection: close\r\n\r\n", node.http);
        stream.write_all(request.as_bytes()).await.ok()?;
        let mut response = String::new();
        stream.read_to_string(&mut response).await.ok()?;
        Some(response)
    })
    .await
}

#[test]
fn a_node_without_peers_keeps_a_state_that_the_current_file_does_not_name() {
    let mut cluster = Cluster::start(1);
    let node = &mut cluster.nodes[0];
    assert!(node.terminate().success());
    let state = node.data_dir.join("state");
    fs::rename(state.join("1"), state.join("2")).expect("renamed");
    node.start();
    assert!(!node.wait_exit().success());
    assert!(state.join("2/data.mdb").exists(), "the only copy was deleted");
}
