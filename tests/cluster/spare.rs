//! A follower that the quorum does not need gets its entries later, unless somebody there waits.
//!
//! The delay is an hour long here, so whoever has to sit through it fails.

use chainfire::client::Client;
use chainfire::types::KeyRange;
use chainfire::wait::{eventually, soon};

use crate::cluster::harness::Cluster;

/// A follower is taken to be spare when it gets none of so many writes in a row.
const MISSED: usize = 100;

/// A cluster with a follower that was left behind.
struct Behind {
    _cluster: Cluster,
    leader: Client,
    spare: Client,
}

impl Behind {
    async fn start() -> Self {
        let mut cluster = Cluster::new(3);
        for node in &mut cluster.nodes {
            node.set_environment("CHAINFIRE_LONG_DELAYS", "1");
        }
        cluster.start_all();
        let leader = cluster.client_of(cluster.leader().await);
        let spare = eventually("a follower is left behind", async || {
            let before = leader.cluster().status().await.ok()?.last_log_index;
            for _ in 0..MISSED {
                leader.put("key", "old").await.expect("a quorum gets it at once");
            }
            for place in 0..cluster.nodes.len() {
                if cluster.status_of(place).await?.last_log_index <= before {
                    return Some(cluster.client_of(place));
                }
            }
            None
        })
        .await;
        Self { _cluster: cluster, leader, spare }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_linearizable_read_ends_the_delay() {
    let behind = Behind::start().await;
    behind.leader.put("key", "new").await.expect("acknowledged");
    let pair = behind.spare.get("key").await.expect("answered").expect("it was put");
    assert_eq!(pair.value, "new");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_forwarded_write_ends_the_delay() {
    let behind = Behind::start().await;
    behind.spare.put("key", "new").await.expect("acknowledged");
    eventually("the follower has the write", async || {
        let pair = behind.spare.get("key").serializable().await.ok()??;
        (pair.value == "new").then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_delayed_while_a_watch_is_open() {
    let behind = Behind::start().await;
    let mut watch = behind.spare.watch(KeyRange::prefix("key")).await.expect("answered");
    for _ in 0..MISSED {
        let revision = behind.leader.put("key", "new").await.expect("acknowledged").revision;
        while watch.revision() < revision {
            soon(watch.next()).await.expect("the watch goes on");
        }
    }
}
