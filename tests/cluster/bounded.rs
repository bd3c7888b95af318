//! What is large or full holds nobody up: a delete of many keys, a store without room.

use std::time::Duration;

use chainfire::client::{Client, Error, Failure, Step, Txn};
use chainfire::types::KeyRange;
use chainfire::wait::eventually;

use crate::cluster::harness::{Cluster, Holds, Load, chainfire, dump};

/// Keys deleted at once: many steps.
const KEYS: u64 = 20_000;
/// Keys put in one transaction.
const PUT_AT_ONCE: u64 = 100;
/// Holds the leader between two steps of a delete.
const AFTER_STEP: &str = "delete.after_step";

async fn fill(client: &Client, prefix: &str) {
    for first in (0..KEYS).step_by(PUT_AT_ONCE as usize) {
        let puts = (first..first + PUT_AT_ONCE).map(|n| Step::put(format!("{prefix}{n:06}"), "v"));
        client.txn(Txn::new().then(puts)).await.expect("a quorum is there");
    }
}

async fn count(client: &Client, prefix: &str, revision: u64) -> u64 {
    let counted = client.prefix(prefix.to_owned()).count_only().revision(revision).await;
    counted.expect("a quorum is there").count
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(debug_assertions), ignore = "holding a node needs debug assertions")]
async fn a_delete_of_many_keys_is_one_revision_and_goes_on_when_its_leader_dies() {
    let mut cluster = Cluster::new(3);
    let holds = Holds::new(cluster.directory());
    cluster.nodes.iter_mut().for_each(|node| holds.govern(node));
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
    let leader = cluster.place_of(holds.wait_reached(AFTER_STEP).await);
    let staged = eventually("a part of the delete is done", async || {
        cluster.status_of(leader).await?.deletes.pop().filter(|staged| staged.deleted > 0)
    })
    .await;
    assert!(staged.deleted < KEYS && !deleting.is_finished());
    assert_eq!(count(&client, "big/", 0).await, 0, "all of it is gone at once");
    assert_eq!(count(&client, "big/", staged.revision - 1).await, KEYS);
    cluster.nodes[leader].kill();
    holds.release(AFTER_STEP);
    let deleted = deleting.await.expect("no panic").expect("the next leader goes on");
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
    let one = dump(&cluster.client_of(leader)).await.expect("it answers");
    let other = dump(&cluster.client_of((leader + 1) % 3)).await.expect("it answers");
    assert_eq!(one, other);
    for place in 0..3 {
        let status = cluster.status_of(place).await.expect("it answers");
        assert!(status.deletes.is_empty() && status.untrusted.is_empty(), "{status:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn at_the_quota_writes_are_refused_and_deletes_and_compaction_make_room_again() {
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
        assert!(keys < 128, "8 MiB are full by now");
    };
    assert!(matches!(refused, Error::Failed(Failure::NoSpace(_))), "{refused}");
    assert!(keys >= 16, "half of the map is there to be used, not {keys} values");
    let alarms = chainfire(&["--endpoints", &cluster.endpoints(), "alarm", "list"]);
    let alarms = String::from_utf8(alarms.stdout).expect("text");
    assert!(alarms.contains("NoSpace"), "{alarms}");
    let written = count(&client, "fill/", 0).await;
    assert_eq!(written, keys, "reads go on");

    // The others may have a new leader and space, so a client must not give up here.
    let leader = cluster.leader().await;
    let alone = cluster.client_of(leader);
    alone.connect_all().await.expect("it runs");
    (1..3).for_each(|offset| cluster.nodes[(leader + offset) % 3].kill());
    eventually("a leader without a quorum refuses nothing for good", async || {
        let refused = alone.put("alone", "1").timeout(Duration::from_secs(1)).await.err()?;
        refused.to_string().contains("hears no quorum").then_some(())
    })
    .await;

    // A full store starts again.
    for node in &mut cluster.nodes {
        node.kill();
    }
    cluster.start_all();
    let response = client.delete_range(KeyRange::prefix("fill/")).await.expect("deletes go on");
    assert_eq!(response.deleted, keys);
    client.compact(response.revision).await.expect("compaction goes on");
    eventually("there is room again", async || client.put("again", "1").await.ok()).await;
    eventually("the alarm is over", async || {
        let alarms = chainfire(&["--endpoints", &cluster.endpoints(), "alarm", "list"]);
        (alarms.status.success() && alarms.stdout.is_empty()).then_some(())
    })
    .await;
    for node in &mut cluster.nodes {
        node.kill();
    }
    cluster.start_all();
    let pair = client.get("again").timeout(Duration::from_secs(60)).await.expect("it serves");
    assert_eq!(pair.expect("it was put").value, "1");
}
