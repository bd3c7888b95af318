//! Nodes that join a cluster pre-seeded, and what may happen meanwhile.

use std::time::Duration;

use chainfire::auth::ClusterKey;
use chainfire::client::Client;
use chainfire::storage::Joining;
use chainfire::types::{JoinPhase, JoinStatus, JoinTarget, MemberRole};
use chainfire::wait::eventually;

use crate::cluster::harness::{Cluster, Holds, Load, Node, chainfire, dump, random_bytes};

/// So slow that a snapshot of [`fill_slowly`] takes several seconds.
const SLOW: &str = "[snapshot]\ntransfer_bytes_per_second = 1048576\n";
/// Pairs that [`fill`] puts.
const PAIRS: u64 = 384;

/// Many small pairs.
async fn fill(client: &Client) {
    put_all(client, PAIRS, 64).await;
}

/// A few MiB that do not compress.
async fn fill_slowly(client: &Client) {
    put_all(client, 96, 64 * 1_024).await;
}

pub async fn put_all(client: &Client, pairs: u64, bytes: usize) {
    for number in 0..pairs {
        let value = random_bytes(number, bytes);
        client.put(format!("key/{number:04}"), value).await.expect("acknowledged");
    }
}

/// Three founders that send snapshots slowly, with data.
async fn slow_cluster(count: usize) -> Cluster {
    let mut cluster = Cluster::new(count);
    for node in &mut cluster.nodes {
        node.set_config(SLOW);
    }
    cluster.start_all();
    fill_slowly(&cluster.client()).await;
    cluster
}

pub async fn join_of(client: &Client, name: &str) -> Option<JoinStatus> {
    let joins = client.cluster().joins().await.ok()?;
    joins.into_iter().rfind(|join| join.join.request.name == name)
}

/// Waits until the snapshot is on its way to the node.
async fn wait_transferring(client: &Client, name: &str) {
    eventually("the snapshot is being sent", async || {
        let join = join_of(client, name).await?;
        (join.stage == "transferring" && join.sent_bytes > 0).then_some(())
    })
    .await;
}

/// Every running node holds the same pairs.
pub async fn check_equal(cluster: &Cluster) {
    cluster.wait_converged().await;
    let first = dump(&cluster.client_of(0)).await.expect("answered");
    for place in 1..cluster.nodes.len() {
        let other = dump(&cluster.client_of(place)).await.expect("answered");
        assert!(first == other, "{} differs from the first", cluster.nodes[place].name);
    }
}

/// The value of a series on a node's metrics; 0 when it is not there.
pub fn metric(node: &Node, series: &str) -> f64 {
    let scrape = crate::cluster::http::get(node.http, "/metrics");
    crate::cluster::http::sample(&scrape, series).unwrap_or(0.0)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_second_node_joins_a_first_one_that_has_data() {
    let mut cluster = Cluster::of_one();
    let client = cluster.client();
    fill(&client).await;
    let load = Load::start(&client, "load/", 4);
    load.wait_for_more(200).await;
    let place = cluster.join("n2");
    load.wait_for_more(200).await;
    let written = load.finish().await;
    assert!(written.failed.is_empty(), "{:?}", written.failed);

    let members = cluster.client_of(place).cluster().members().await.expect("answered");
    let known: Vec<_> = members.iter().map(|it| (it.id, it.name.as_str(), it.role)).collect();
    assert_eq!(known, [(1, "n1", MemberRole::Voter), (2, "n2", MemberRole::Voter)]);
    check_equal(&cluster).await;
    written.check(&cluster.client_of(place), "load/").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_tail_is_replicated_to_a_node_that_joins() {
    let mut cluster = Cluster::of_one();
    let client = cluster.client();
    fill(&client).await;
    cluster.join("n2");
    let join = join_of(&client, "n2").await.expect("it is remembered");
    assert_eq!(join.join.progress.phase, JoinPhase::Joined);
    let snapshot = join.join.progress.snapshot.expect("it was given one").index;
    let last = client.cluster().status().await.expect("answered").last_log_index;
    let sent = metric(&cluster.nodes[0], "chainfire_entries_sent_total{peer=\"2\"}");
    let tail = last - snapshot;
    let appended = metric(&cluster.nodes[1], "chainfire_log_commit_entries_sum");
    assert!(snapshot > PAIRS && tail > 0, "{snapshot} {tail}");
    assert_eq!(appended, tail as f64, "entries that the node wrote into its log");
    // Consensus finds where the log continues by halving, with up to 8 entries a question.
    let questions = 64 - last.leading_zeros();
    let most = tail + u64::from(8 * questions);
    assert!(sent <= most as f64, "{sent} entries were sent for a tail of {tail}");
    let given = "chainfire_consensus_snapshots_sent_total{peer=\"2\"}";
    assert_eq!(metric(&cluster.nodes[0], given), 0.0);
    // It is counted after the cluster knows of it.
    let ended = || metric(&cluster.nodes[0], "chainfire_joins_total{outcome=\"joined\"}");
    eventually("the join is counted", async || (ended() == 1.0).then_some(())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn three_nodes_join_at_once_under_load() {
    let mut cluster = Cluster::of_one();
    let client = cluster.client();
    fill(&client).await;
    let load = Load::start(&client, "load/", 4);
    for name in ["n2", "n3", "n4"] {
        let place = cluster.add_joining(name);
        cluster.nodes[place].start();
    }
    for node in &cluster.nodes[1..] {
        node.wait_ready();
    }
    load.wait_for_more(100).await;
    let written = load.finish().await;
    assert!(written.failed.is_empty(), "{:?}", written.failed);
    let members = client.cluster().members().await.expect("answered");
    assert!(members.iter().all(|member| member.role == MemberRole::Voter), "{members:?}");
    assert_eq!(members.iter().map(|member| member.id).collect::<Vec<_>>(), [1, 2, 3, 4]);
    check_equal(&cluster).await;
    written.check(&cluster.client_of(3), "load/").await;
}

/// Whoever leads dies at this place of a join, and the next leader goes on from there; at other
/// places it does in `join_faults`.
#[cfg(debug_assertions)]
async fn a_leader_dies_at(place: &str) {
    let mut cluster = Cluster::new(3);
    let holds = Holds::new(cluster.directory());
    for node in &mut cluster.nodes {
        holds.govern(node);
    }
    cluster.start_all();
    let client = cluster.client();
    fill(&client).await;

    let load = Load::start(&client, "load/", 4);
    holds.hold(place);
    let joining = cluster.add_joining("n4");
    cluster.nodes[joining].start();
    // Leadership may move before: only the node that is held there is the one that drives the join.
    let victim = cluster.place_of(holds.wait_reached(place).await);
    cluster.nodes[victim].kill();
    holds.release(place);
    cluster.nodes[joining].wait_ready();
    cluster.nodes[victim].start();
    cluster.nodes[victim].wait_ready();
    load.wait_for_more(50).await;
    let written = load.finish().await;
    assert!(written.failed.is_empty(), "{place}: {:?}", written.failed);
    check_equal(&cluster).await;
    for place in 0..cluster.nodes.len() {
        written.check(&cluster.client_of(place), "load/").await;
    }
    let join = join_of(&client, "n4").await.expect("it is remembered");
    assert_eq!((join.join.progress.phase, join.join.node_id), (JoinPhase::Joined, 4));
    assert_eq!(join.join.progress.held_index, None);
}

#[cfg(debug_assertions)]
#[tokio::test(flavor = "multi_thread")]
async fn the_next_leader_goes_on_with_a_join_whose_leader_died_before_the_snapshot() {
    a_leader_dies_at("join.seed").await;
}

#[cfg(debug_assertions)]
#[tokio::test(flavor = "multi_thread")]
async fn the_next_leader_goes_on_with_a_join_whose_leader_died_after_the_snapshot() {
    a_leader_dies_at("join.seeded").await;
}

#[cfg(debug_assertions)]
#[tokio::test(flavor = "multi_thread")]
async fn the_next_leader_goes_on_with_a_join_whose_leader_died_having_added_the_learner() {
    a_leader_dies_at("join.added").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_source_killed_while_it_sends_is_replaced_by_another() {
    let mut cluster = slow_cluster(3).await;
    let client = cluster.client();
    let leader = cluster.leader().await;
    let joining = cluster.add_joining("n4");
    cluster.nodes[joining].start();
    wait_transferring(&client, "n4").await;
    let join = join_of(&client, "n4").await.expect("under way");
    let source = usize::try_from(join.source.expect("it is sent")).expect("small") - 1;
    assert_ne!(source, leader, "a follower spares the leader");
    cluster.nodes[source].kill();
    cluster.nodes[joining].wait_ready();
    cluster.nodes[source].start();
    cluster.nodes[source].wait_ready();
    check_equal(&cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cancelled_join_leaves_nothing_behind() {
    let mut cluster = slow_cluster(1).await;
    let client = cluster.client();
    let joining = cluster.add_joining("n2");
    cluster.nodes[joining].start();
    wait_transferring(&client, "n2").await;
    let members = client.cluster().members().await.expect("answered");
    assert_eq!(members.last().map(|member| member.role), Some(MemberRole::Joining));
    let endpoint = cluster.nodes[0].client.to_string();
    let table = chainfire(&["--endpoints", &endpoint, "join", "status"]);
    let table = String::from_utf8_lossy(&table.stdout).into_owned();
    assert!(table.contains("transferring") && table.contains("n2"), "{table}");
    let transferring = || metric(&cluster.nodes[0], "chainfire_joins_open{stage=\"transferring\"}");
    eventually("the metrics say so", async || (transferring() > 0.0).then_some(())).await;

    let cancelled = chainfire(&["--endpoints", &endpoint, "member", "cancel", "n2"]);
    assert_eq!(String::from_utf8_lossy(&cancelled.stdout), "node 2 is no longer joining\n");
    assert_eq!(cluster.nodes[joining].wait_exit().code(), Some(15));
    let left = std::fs::read_dir(&cluster.nodes[joining].data_dir).expect("it is there").count();
    assert_eq!(left, 0, "files in the data directory");
    let join = join_of(&client, "n2").await.expect("it is remembered");
    assert_eq!(join.join.progress.phase, JoinPhase::Cancelled);
    assert_eq!(client.cluster().members().await.expect("answered").len(), 1);

    // The machine may try again, as another node.
    cluster.nodes[joining].start();
    cluster.nodes[joining].wait_ready();
    assert_eq!(cluster.status_of(joining).await.expect("it serves").node_id, 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_whose_join_was_cancelled_before_it_had_its_id_can_join_again() {
    let mut cluster = Cluster::of_one();
    let client = cluster.client();
    let index = cluster.add_joining("n2");
    let endpoint = cluster.nodes[0].client.to_string();
    let node = &mut cluster.nodes[index];
    node.set_bootstrap_from(&endpoint);
    node.start();
    let phase_is = async |phase| {
        eventually("the join reaches its phase", async || {
            (join_of(&client, "n2").await?.join.progress.phase == phase).then_some(())
        })
        .await
    };
    phase_is(JoinPhase::Waiting).await;
    node.kill();
    // The directory is put back to what it is when the cluster's response is lost.
    let record = Joining::read(&node.data_dir).expect("readable").expect("it is joining");
    std::fs::remove_dir_all(&node.data_dir).expect("removable");
    Joining { given: None, ..record }.write(&node.data_dir).expect("writable");
    client.cluster().cancel_join("n2").await.expect("cancelled");
    phase_is(JoinPhase::Cancelled).await;

    node.start();
    assert_eq!(node.wait_exit().code(), Some(15));
    node.start();
    phase_is(JoinPhase::Waiting).await;
    assert!(chainfire(&["--endpoints", &endpoint, "member", "add", "n2"]).status.success());
    node.wait_ready();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_took_a_snapshot_waits_until_it_is_added() {
    let mut cluster = Cluster::of_one();
    let client = cluster.client();
    fill(&client).await;
    let waiting = cluster.add_joining("n2");
    let endpoint = cluster.nodes[0].client.to_string();
    cluster.nodes[waiting].set_bootstrap_from(&endpoint);
    cluster.nodes[waiting].start();
    let seeded = eventually("it holds a snapshot and waits", async || {
        let progress = join_of(&client, "n2").await?.join.progress;
        (progress.phase == JoinPhase::Waiting).then_some(progress.snapshot?.index)
    });
    let seeded = seeded.await;
    client.put("later", "x").await.expect("acknowledged");
    let added = chainfire(&["--endpoints", &endpoint, "member", "add", "n2"]);
    assert!(added.status.success(), "{}", String::from_utf8_lossy(&added.stderr));
    cluster.nodes[waiting].wait_ready();
    let progress = join_of(&client, "n2").await.expect("it is remembered").join.progress;
    assert_eq!((progress.seeds, progress.snapshot.map(|it| it.index)), (1, Some(seeded)));
    check_equal(&cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_that_was_purged_past_the_snapshot_makes_another_snapshot() {
    let mut cluster = Cluster::new(1);
    let small_log = "[raft]\nlog_bytes_max = 2097152\nsnapshot_every_entries = 10\n";
    cluster.nodes[0].set_config(&format!("{SLOW}{small_log}"));
    cluster.start_all();
    let client = cluster.client();
    fill_slowly(&client).await;
    let holds = Holds::new(cluster.directory());
    let joining = cluster.add_joining("n2");
    holds.govern(&mut cluster.nodes[joining]);
    holds.hold("install.drain");
    cluster.nodes[joining].start();
    wait_transferring(&client, "n2").await;
    let first = join_of(&client, "n2").await.expect("it is under way").total_bytes;
    // What it was given is not its state before the log has lost what follows it.
    holds.wait_reached("install.drain").await;
    let applied = metric(&cluster.nodes[0], "chainfire_raft_proposals_applied_total");
    fill_slowly(&client).await;
    eventually("the log is purged past the snapshot", async || {
        let purged = metric(&cluster.nodes[0], "chainfire_raft_purged_log_index");
        (purged > applied).then_some(())
    })
    .await;
    holds.release("install.drain");
    cluster.nodes[joining].wait_ready();
    let progress = join_of(&client, "n2").await.expect("it is remembered").join.progress;
    assert!(first > 0 && progress.bytes > first, "another one than {first}: {progress:?}");
    let given = "chainfire_consensus_snapshots_sent_total{peer=\"2\"}";
    assert_eq!(metric(&cluster.nodes[0], given), 0.0, "consensus gives none");
    check_equal(&cluster).await;
}

#[cfg(debug_assertions)]
#[tokio::test(flavor = "multi_thread")]
async fn no_step_begins_until_the_one_before_has_ended() {
    let mut cluster = Cluster::new(1);
    let holds = Holds::new(cluster.directory());
    holds.govern(&mut cluster.nodes[0]);
    cluster.start_all();
    holds.hold("join.seeded");
    holds.hold("join.before_add");
    let joining = cluster.add_joining("n2");
    cluster.nodes[joining].start();
    holds.wait_reached("join.seeded").await;
    holds.hold("join.recorded");
    holds.release("join.seeded");
    // The registry names the next phase, and the task that wrote it there will still ask for its step.
    holds.wait_reached("join.recorded").await;
    let several_ticks = Duration::from_millis(500);
    let begun = tokio::time::timeout(several_ticks, holds.wait_reached("join.before_add")).await;
    assert!(begun.is_err(), "the step would run twice");
    holds.release("join.before_add");
    holds.release("join.recorded");
    cluster.nodes[joining].wait_ready();
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_come_and_go_under_load() {
    come_and_go(2).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes minutes; the step `churn` runs it"]
async fn long_run_of_joins_and_removals_under_load() {
    come_and_go(100).await;
}

/// Joins and removals one after the other under load.
async fn come_and_go(rounds: usize) {
    let mut cluster = Cluster::of_one();
    let client = cluster.client();
    let load = Load::start(&client, "load/", 4);
    for round in 0..rounds {
        let name = format!("m{round}");
        let place = cluster.join(&name);
        load.wait_for_more(20).await;
        client.cluster().remove(name).await.expect("removed");
        assert_eq!(cluster.nodes[place].wait_exit().code(), Some(13));
        cluster.nodes.pop();
    }
    let written = load.finish().await;
    assert!(written.failed.is_empty(), "{:?}", written.failed);
    written.check(&client, "load/").await;
    let members = client.cluster().members().await.expect("answered");
    assert_eq!(members.len(), 1, "{members:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_asks_at_another_port_or_with_other_keys_is_told_at_once_and_ends() {
    let mut cluster = Cluster::of_one();
    let (client, peer) = (cluster.nodes[0].client, cluster.nodes[0].peer);
    let key_file = cluster.directory().join("other-key.toml");
    let other_key = ClusterKey::generate("scenarios", &mut chainfire::entropy::source());
    other_key.create(&key_file).expect("a writable directory");
    let cases = [
        ("port", peer.to_string(), None, "this is the port for peers"),
        ("keys", client.to_string(), Some(&key_file), "the node does not accept this key"),
    ];
    for (name, contact, key, reason) in cases {
        let place = cluster.add_joining(name);
        let node = &mut cluster.nodes[place];
        node.set_join(&contact);
        if let Some(key) = key {
            node.set_cluster_key(key);
        }
        node.start();
        assert_eq!(node.wait_exit().code(), Some(1), "{name}");
        let log = node.log();
        let warned = log.lines().any(|line| line.contains("WARN") && line.contains(reason));
        let last = log.lines().last().expect("a reason");
        assert!(warned && last.contains(reason) && last.contains("--join"), "{name}: {log}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_was_announced_gets_the_id_and_the_role_it_was_promised() {
    let mut cluster = Cluster::new(1);
    cluster.nodes[0].set_config("[auth]\nannounced_joins_only = true\n");
    cluster.start_all();
    let place = cluster.add_joining("late");
    let address = cluster.nodes[place].peer.to_string();
    let asked = cluster.client().cluster();
    cluster.nodes[place].start();
    assert_ne!(cluster.nodes[place].wait_exit().code(), Some(0));
    let advice = format!("chainfire member expect {address}");
    assert!(cluster.nodes[place].log().contains(&advice), "{}", cluster.nodes[place].log());
    let promised = asked.expect(address.clone(), JoinTarget::Learner).await.expect("accepted");
    let again = asked.expect(address, JoinTarget::Learner).await.expect_err("there is one");
    assert!(again.to_string().contains("already"), "{again}");
    cluster.nodes[place].start();
    cluster.nodes[place].wait_ready();
    let members = asked.members().await.expect("the cluster serves");
    let late = members.iter().find(|member| member.name == "late").expect("it is a member");
    assert_eq!((late.id, late.role), (promised, MemberRole::Learner));
}
