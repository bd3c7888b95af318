//! A node dies under load: nothing that was acknowledged is lost, and the cluster goes on.

use chainfire::wait::eventually;

use crate::cluster::harness::{Cluster, Load, chainfire, dump};

const WRITERS: usize = 16;

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_killed_under_load_loses_nothing_and_comes_back() {
    let mut cluster = Cluster::start(3);
    let leader = cluster.leader().await;
    let client = cluster.client();
    let load = Load::start(&client, "load", WRITERS);
    load.wait_for_more(200).await;

    cluster.nodes[leader].kill();
    load.wait_for_more(200).await;
    let successor = cluster.leader().await;
    assert_ne!(successor, leader);

    cluster.nodes[leader].restart();
    load.wait_for_more(200).await;
    let written = load.finish().await;
    written.check(&client, "load").await;
    assert_eq!(written.failed, Vec::<String>::new());
    assert!(written.unknown.is_empty(), "{:?}", written.unknown);

    cluster.wait_converged().await;
    let there = dump(&cluster.client_of(leader)).await.expect("the restarted node answers");
    let elsewhere = dump(&cluster.client_of(successor)).await.expect("the leader answers");
    assert_eq!(there, elsewhere);
}

/// Who gives leadership away does not stand against its successor, and neither do the others.
#[tokio::test(flavor = "multi_thread")]
async fn a_hand_over_costs_one_election() {
    const TIMES: u64 = 12;
    let cluster = Cluster::start(3);
    let client = cluster.client();
    let load = Load::start(&client, "load", 4);
    load.wait_for_more(50).await;
    let term = async || Some(cluster.status_of(cluster.leader().await).await?.term);
    let before = eventually("a term", &term).await;
    for _ in 0..TIMES {
        client.cluster().move_leader(None).await.expect("it moves");
        load.wait_for_more(20).await;
    }
    let elections = eventually("a term", &term).await - before;
    // A machine that stands still for half a second causes one as well.
    assert!((TIMES..=TIMES + 3).contains(&elections), "{elections} elections");
    let written = load.finish().await;
    assert_eq!(written.failed, Vec::<String>::new());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_killed_under_load_fails_no_write_and_catches_up() {
    let mut cluster = Cluster::start(3);
    let leader = cluster.leader().await;
    let follower = (leader + 1) % 3;
    let client = cluster.client();
    let load = Load::start(&client, "load", WRITERS);
    load.wait_for_more(200).await;

    cluster.nodes[follower].kill();
    load.wait_for_more(200).await;
    cluster.nodes[follower].restart();
    load.wait_for_more(200).await;

    let written = load.finish().await;
    assert_eq!(written.failed, Vec::<String>::new());
    assert!(written.unknown.is_empty(), "{:?}", written.unknown);
    assert_eq!(cluster.leader().await, leader, "the leader had no reason to change");
    // Linearizable, through the node that was away.
    written.check(&cluster.client_of(follower), "load").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_majority_nothing_is_acknowledged_and_local_reads_go_on() {
    let mut cluster = Cluster::start(3);
    let client = cluster.client();
    client.put("before", "1").await.expect("a majority is there");
    cluster.wait_converged().await;
    let leader = cluster.leader().await;
    cluster.nodes[(leader + 1) % 3].kill();
    cluster.nodes[(leader + 2) % 3].kill();

    let endpoints = cluster.endpoints();
    // Depending on when the leader notices, the write is refused or its outcome is unknown.
    let put = chainfire::runtime::start_blocking({
        let endpoints = endpoints.clone();
        move || chainfire(&["--endpoints", &endpoints, "put", "after", "1"])
    });
    let alone = cluster.client_of(leader);
    let short = std::time::Duration::from_secs(3);
    let (written, read) =
        tokio::join!(alone.put("after", "2").timeout(short), alone.get("before").timeout(short));
    assert!(written.is_err());
    assert!(read.is_err(), "not linearizable");
    let put = put.await;
    assert!(String::from_utf8_lossy(&put.stderr).contains("no quorum: 1 of 3 voters"), "{put:?}");
    let local = alone.get("before").serializable().await.expect("a local read needs nobody");
    assert_eq!(local.expect("it was put").value, "1");
    eventually("the command line says so", async || {
        let status = chainfire(&["--endpoints", &endpoints, "status"]);
        let said = String::from_utf8_lossy(&status.stderr).contains("no quorum: 1 of 3 voters");
        let is_marked = String::from_utf8_lossy(&status.stdout).contains("leader without a quorum");
        (said && is_marked && status.status.code() == Some(1)).then_some(())
    })
    .await;
    eventually("doctor does not blame the network", async || {
        let doctor = chainfire(&["--endpoints", &endpoints, "--timeout", "1s", "doctor"]);
        String::from_utf8_lossy(&doctor.stdout).contains("it needs a quorum").then_some(())
    })
    .await;
    eventually("a read names the lost quorum, not one endpoint", async || {
        let get = chainfire(&["--endpoints", &endpoints, "--timeout", "1s", "get", "before"]);
        String::from_utf8_lossy(&get.stderr).contains("no quorum: 1 of 3 voters").then_some(())
    })
    .await;

    cluster.nodes[(leader + 1) % 3].restart();
    client.put("again", "3").await.expect("a majority is back");
    let pair = client.get("before").await.expect("a majority is back");
    assert_eq!(pair.expect("it was put").value, "1");
}
