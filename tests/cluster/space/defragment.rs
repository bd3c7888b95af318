//! Defragmentation reclaims disk space while the cluster is under load.

use chainfire::types::KeyRange;
use chainfire::wait::{WAIT_MAX, eventually};

use crate::cluster::backup::run_ok;
use crate::cluster::harness::{
    Cluster, FailpointHolds, Load, dump, put_concurrently, random_bytes,
};
use crate::cluster::space::quotas::{MIB, put_long_keys, set_disk};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow; run with cargo test -- --ignored"]
async fn every_node_reclaims_disk_space_while_it_serves() {
    let cluster = Cluster::start(3);
    let client = cluster.client();
    put_concurrently(
        &client,
        (0..200).map(|number| (format!("old/{number}"), random_bytes(number, 100_000))),
    )
    .await;
    client.delete_range(KeyRange::prefix("old/")).await.expect("deleted");
    let last = client.put("after", "it").await.expect("put").revision;
    client.compact(last).await.expect("compacted");
    let sizes = async || {
        let mut sizes = Vec::new();
        for index in 0..3 {
            sizes.push(cluster.status_of(index).await?.space.used_bytes);
        }
        Some(sizes)
    };
    eventually("the old values are gone", async || {
        sizes().await.filter(|sizes| sizes.iter().all(|bytes| *bytes < 2_000_000))
    })
    .await;

    let load = Load::start(&client, "load", 4);
    load.wait_for_more(50).await;
    let printed = run_ok(&["--endpoints", &cluster.endpoints(), "-o", "json", "defragment"]);
    load.wait_for_more(50).await;
    let written = load.finish().await;
    written.check(&client, "load").await;
    assert_eq!(written.failed, Vec::<String>::new());

    let lines: Vec<serde_json::Value> =
        printed.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect();
    assert_eq!(lines.len(), 3, "{printed}");
    for line in lines {
        let [before, after] =
            ["before_bytes", "after_bytes"].map(|name| line[name].as_u64().expect("a number"));
        assert!(before > 20_000_000 && after < before / 4, "{line}");
    }
    cluster.wait_converged().await;
    let everywhere = dump(&cluster.client_of(0)).await.expect("read");
    assert_eq!(dump(&cluster.client_of(1)).await.expect("read"), everywhere);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow; run with cargo test -- --ignored"]
async fn a_defragmentation_outlasts_a_burst_that_is_larger_than_the_memtable() {
    const POINT: &str = "defragment.copied";
    const VALUES: u8 = 140;
    let mut cluster = Cluster::new(1);
    let holds = FailpointHolds::new(cluster.directory());
    holds.attach(&mut cluster.nodes[0]);
    cluster.start_all();
    let client = cluster.client();
    holds.hold(POINT);
    let burst = async {
        holds.wait_reached(POINT).await;
        for number in 0..VALUES {
            client.put(format!("burst/{number}"), vec![number; 1_000_000]).await.expect("put");
        }
        holds.release(POINT);
    };
    let defragment = client.cluster().defragment().timeout(2 * WAIT_MAX).into_future();
    tokio::join!(defragment, burst).0.expect("defragmented");
    cluster.nodes[0].kill();
    cluster.start_all();
    let count = client.prefix("burst/").count_only().await.expect("read").count;
    assert_eq!(count, u64::from(VALUES));
    let first = client.range(KeyRange::single("burst/7")).await.expect("read").kvs;
    assert!(first[0].value[..] == [7; 1_000_000]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow; run with cargo test -- --ignored"]
async fn audit_files_leave_a_full_store_the_space_for_its_defragmentation() {
    let mut cluster = Cluster::new(1);
    set_disk(&mut cluster.nodes[0], 64 * MIB);
    cluster.start_all();
    let client = cluster.client();
    // The tombstones of the first keys double the file that the second keys then fill.
    for is_random in [false, true] {
        let keys = put_long_keys(&client, is_random, 200_000).await;
        assert!((10_000..200_000).contains(&keys), "{keys} keys");
        let defragment = || client.cluster().defragment().timeout(2 * WAIT_MAX);
        eventually("the store is defragmented", async || defragment().await.ok()).await;
        let deleted = client.delete_range(KeyRange::prefix("k/")).timeout(WAIT_MAX).await;
        assert_eq!(deleted.expect("deleted").deleted, keys);
        eventually("writes resume", async || client.put("again", "1").await.ok()).await;
    }
}
