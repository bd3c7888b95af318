//! Deleting many keys and reaching the quota do not block other requests.

use std::time::Duration;

use chainfire::client::{Client, Error, Failure, Step, Txn};
use chainfire::types::KeyRange;
use chainfire::wait::eventually;

use crate::cluster::harness::{Cluster, FailpointHolds, Load, chainfire, dump};

/// The number of keys to delete, which is enough for many steps.
const KEYS: u64 = 20_000;
/// The number of puts per transaction.
const PUTS_PER_TXN: u64 = 100;
/// The failpoint between two steps of a delete.
const AFTER_STEP: &str = "delete.after_step";

async fn fill(client: &Client, prefix: &str) {
    for first in (0..KEYS).step_by(PUTS_PER_TXN as usize) {
        let puts = (first..first + PUTS_PER_TXN).map(|n| Step::put(format!("{prefix}{n:06}"), "v"));
        client.txn(Txn::new().then(puts)).await.expect("a quorum is available");
    }
}

async fn count(client: &Client, prefix: &str, revision: u64) -> u64 {
    let counted = client.prefix(prefix.to_owned()).count_only().revision(revision).await;
    counted.expect("a quorum is available").count
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(debug_assertions), ignore = "holding a node needs debug assertions")]
async fn a_large_delete_is_one_revision_and_continues_after_its_leader_dies() {
    let mut cluster = Cluster::new(3);
    let holds = FailpointHolds::new(cluster.directory());
    cluster.nodes.iter_mut().for_each(|node| holds.attach(node));
    holds.hold(AFTER_STEP);
    cluster.start_all();
    let client = cluster.client();
    fill(&client, "big/").await;
    let load = Load::start(&client, "load", 4);
    load.wait_for_more(20).await;

    let deleting = {
        let delete = client.delete_range(KeyRange::prefix("big/")).progress(|_| {});
        tokio::spawn(async move { delete.await })
    };
    let leader = cluster.index_of(holds.wait_reached(AFTER_STEP).await);
    let staged = eventually("a part of the delete is done", async || {
        cluster.status_of(leader).await?.deletes.pop().filter(|staged| staged.deleted > 0)
    })
    .await;
    assert!(staged.deleted < KEYS && !deleting.is_finished());
    assert_eq!(count(&client, "big/", 0).await, 0, "the delete is visible atomically");
    assert_eq!(count(&client, "big/", staged.revision - 1).await, KEYS);
    cluster.nodes[leader].kill();
    holds.release(AFTER_STEP);
    let deleted = deleting.await.expect("no panic").expect("the next leader completes the delete");
    assert_eq!(deleted.deleted, KEYS);
    assert_eq!(staged.revision, deleted.revision);
    assert_eq!(count(&client, "big/", deleted.revision).await, 0);
    assert_eq!(count(&client, "big/", deleted.revision - 1).await, KEYS);
    load.wait_for_more(20).await;
    let written = load.finish().await;
    written.check(&client, "load").await;
    assert_eq!(written.failed, Vec::<String>::new());

    cluster.nodes[leader].restart();
    cluster.wait_converged().await;
    let one = dump(&cluster.client_of(leader)).await.expect("the node responds");
    let other = dump(&cluster.client_of((leader + 1) % 3)).await.expect("the node responds");
    assert_eq!(one, other);
    for index in 0..3 {
        let status = cluster.status_of(index).await.expect("the node responds");
        assert!(status.deletes.is_empty() && status.untrusted.is_empty(), "{status:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn writes_are_rejected_at_the_quota_until_deletes_and_compaction_free_space() {
    let mut cluster = Cluster::new(3);
    for node in &mut cluster.nodes {
        node.set_config("[storage]\nstate_map_bytes = 8388608\n");
    }
    cluster.start_all();
    let client = cluster.client();
    let value = vec![b'v'; 64 << 10];
    let mut keys = 0;
    let refused = loop {
        match client.put(format!("fill/{keys:04}"), value.clone()).await {
            Ok(_) => keys += 1,
            Err(error) => break error,
        }
        assert!(keys < 128, "8 MiB must be full by now");
    };
    assert!(matches!(refused, Error::Failed(Failure::NoSpace(_))), "{refused}");
    assert!(keys >= 16, "half of the map must be usable, but only {keys} values fit");
    let alarms = chainfire(&["--endpoints", &cluster.endpoints(), "alarm", "list"]);
    let alarms = String::from_utf8(alarms.stdout).expect("valid UTF-8");
    assert!(alarms.contains("NoSpace"), "{alarms}");
    let written = count(&client, "fill/", 0).await;
    assert_eq!(written, keys, "reads still work");

    // The other members may have a new leader and free space, so this error must not be final.
    let leader = cluster.leader().await;
    let alone = cluster.client_of(leader);
    alone.connect_all().await.expect("the process is running");
    (1..3).for_each(|offset| cluster.nodes[(leader + offset) % 3].kill());
    eventually("a leader without a quorum returns a retryable error", async || {
        let refused = alone.put("alone", "1").timeout(Duration::from_secs(1)).await.err()?;
        refused.to_string().contains("reaches no quorum").then_some(())
    })
    .await;

    // A full store can restart.
    for node in &mut cluster.nodes {
        node.kill();
    }
    cluster.start_all();
    let response =
        client.delete_range(KeyRange::prefix("fill/")).await.expect("deletes are accepted");
    assert_eq!(response.deleted, keys);
    client.compact(response.revision).await.expect("compaction is accepted");
    eventually("writes are accepted again", async || client.put("again", "1").await.ok()).await;
    eventually("the alarm is cleared", async || {
        let alarms = chainfire(&["--endpoints", &cluster.endpoints(), "alarm", "list"]);
        (alarms.status.success() && alarms.stdout.is_empty()).then_some(())
    })
    .await;
    for node in &mut cluster.nodes {
        node.kill();
    }
    cluster.start_all();
    let pair = client.get("again").timeout(Duration::from_secs(60)).await.expect("the node serves");
    assert_eq!(pair.expect("the key exists").value, "1");
}
