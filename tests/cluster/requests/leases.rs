//! Leases, and the locks and elections that are built on them.

use std::io::Read as _;
use std::process::Stdio;
use std::time::Duration;

use chainfire::client::{Client, Error, Failure, Step, Txn};
use chainfire::clock::monotonic;
use chainfire::types::{KeyRange, OperationError, PutRequest, TxnOperation};
use chainfire::wait::{WAIT_MAX, eventually, soon};

use crate::cluster::faults::slow_links::with_default_timers_behind_proxies;
use crate::cluster::harness::{Cluster, Link, Proxy, chainfire, command, root_credentials};

/// The TTL of a lease that the test outlasts. It leaves time for a renewal on a busy machine.
const TTL: Duration = Duration::from_secs(6);
/// The TTL of a lease that must not expire during the test.
const LONG: Duration = Duration::from_secs(600);

async fn exists(client: &Client, key: &'static str) -> bool {
    client.get(key).await.expect("the cluster serves").is_some()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_remaining_ttl_is_rounded_down() {
    let cluster = Cluster::start(1);
    let client = cluster.client();
    let id = client.leases().grant(LONG).await.expect("the cluster serves").id;
    tokio::time::sleep(Duration::from_millis(20)).await;
    let status = client.leases().time_to_live(id).await.expect("the cluster serves");
    let left = status.expect("the lease exists").ttl_seconds;
    assert!((1..LONG.as_secs()).contains(&left), "{left} s");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lease_expires_with_its_keys_and_never_early() {
    let mut cluster = Cluster::start(3);
    let client = cluster.client();
    let leases = client.leases();
    let granted = leases.grant(TTL).await.expect("the cluster serves");
    let renewed = monotonic();
    assert_eq!(leases.keep_alive([granted.id, 1]).await.expect("the cluster serves"), [6, 0]);
    let mut watch = client.watch(KeyRange::prefix("leased/")).await.expect("the cluster serves");
    for key in ["leased/a", "leased/b"] {
        client.put(key, "v").lease(granted.id).await.expect("the lease exists");
    }
    let status = leases.time_to_live(granted.id).keys().await.expect("the cluster serves");
    let status = status.expect("the lease exists");
    assert_eq!((status.granted_ttl_seconds, status.keys.len()), (6, 2));
    // A new leader neither expires the lease early nor forgets it.
    let leader = cluster.leader().await;
    cluster.nodes[leader].restart();
    let mut deleted = Vec::new();
    while deleted.is_empty() {
        let changes = watch.next().await.expect("the watch stays open");
        deleted.extend(changes.events.into_iter().filter(|event| event.is_delete));
    }
    assert!(renewed.elapsed() >= TTL, "the lease expired after {:?}", renewed.elapsed());
    assert_eq!(deleted.len(), 2, "both keys in one revision");
    assert_eq!(deleted[0].kv.mod_revision, deleted[1].kv.mod_revision);
    assert!(leases.list().await.expect("the cluster serves").is_empty());
    let error = client.put("k", "v").lease(granted.id).await.expect_err("the lease is gone");
    assert_eq!(error, OperationError::LeaseNotFound { lease: granted.id }.into());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow; run with cargo test -- --ignored"]
async fn a_lease_does_not_list_keys_whose_delete_is_still_in_progress() {
    let cluster = Cluster::single_node();
    let client = cluster.client();
    let lease = client.leases().grant(WAIT_MAX).await.expect("the node serves").id;
    for part in 0..100 {
        let put = |number| {
            let key = format!("many/{part:02}/{number:02}").into();
            TxnOperation::Put(PutRequest { key, lease, ..PutRequest::default() })
        };
        let txn = Txn::new().then((0..100).map(put));
        client.txn(txn).await.expect("the lease exists");
    }
    let delete = tokio::spawn(client.delete_range(KeyRange::prefix("many/")).into_future());
    eventually("the delete is visible", async || {
        (!exists(&client, "many/99/99").await).then_some(())
    })
    .await;
    let status = client.leases().time_to_live(lease).keys().await.expect("the node serves");
    assert_eq!(status.expect("the lease exists").keys.len(), 0);
    delete.await.expect("no panic").expect("the node serves");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow; run with cargo test -- --ignored"]
async fn a_held_lease_lives_until_it_is_dropped_or_the_cluster_is_unreachable_in_real_time() {
    let mut cluster = Cluster::start(3);
    let client = cluster.client();
    let kept = client.leases().hold(TTL);
    let dropped = client.leases().hold(TTL);
    let kept = kept.await.expect("the cluster serves");
    let dropped = dropped.await.expect("the cluster serves");
    client.put("kept", "v").lease(kept.id()).await.expect("the lease exists");
    client.put("dropped", "v").lease(dropped.id()).await.expect("the lease exists");
    drop(dropped);
    eventually("the dropped lease is revoked", async || {
        (!exists(&client, "dropped").await).then_some(())
    })
    .await;
    let leader = cluster.leader().await;
    cluster.nodes[leader].restart();
    crate::cluster::harness::sleep_for(TTL * 2).await;
    assert!(kept.is_held() && exists(&client, "kept").await);

    for node in &mut cluster.nodes {
        node.kill();
    }
    soon(kept.lost()).await;
    assert!(!kept.is_held());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lease_and_a_lock_are_held_although_their_grant_took_longer_than_their_ttl() {
    let cluster = Cluster::start(1);
    let client = cluster.client();
    client.put("connected", "v").await.expect("the node serves");
    cluster.nodes[0].pause();
    let (lease, lock, ()) =
        tokio::join!(client.leases().hold(TTL), client.lock("jobs").ttl(TTL), async {
            crate::cluster::harness::sleep_for(TTL + TTL / 4).await;
            cluster.nodes[0].resume();
        });
    let lease = lease.expect("the node serves");
    let _lock = lock.expect("the lock is free");
    assert!(lease.is_held());
    client.put("kept", "v").lease(lease.id()).await.expect("the lease exists");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lock_is_acquired_in_order_and_fences_its_previous_holder() {
    let cluster = Cluster::start(3);
    let client = cluster.client();
    let first = client.lock("jobs").ttl(LONG).await.expect("the lock is free");
    let busy = client.lock("jobs").ttl(LONG).wait(Duration::from_millis(200)).await;
    std::assert_matches!(busy, Err(Error::Failed(Failure::Unavailable { .. })));
    let guarded = |lock: &chainfire::client::Lock, value: &'static str| {
        let txn = Txn::new().when([lock.guard()]).then([Step::put("result", value)]);
        client.txn(txn)
    };
    assert!(guarded(&first, "first").await.expect("the cluster serves").succeeded);
    let waiting: Vec<_> = ["second", "third"]
        .into_iter()
        .map(|_| client.lock("jobs").ttl(LONG).into_future())
        .collect();
    let [second, third] = <[_; 2]>::try_from(waiting).ok().expect("two of them");
    let second = tokio::spawn(second);
    eventually("the second one waits", async || {
        let waiting = client.prefix("jobs/").count_only().await.expect("the cluster serves");
        (waiting.count == 2).then_some(())
    })
    .await;
    let third = tokio::spawn(third);
    let guard = first.guard();
    let token = first.token();
    first.release().await.expect("the cluster serves");
    let second = soon(second).await.expect("no panic").expect("the waiter is next");
    assert!(second.token() > token);
    // A write that is guarded by the released lock has no effect.
    let late = Txn::new().when([guard]).then([Step::put("result", "late")]);
    assert!(!client.txn(late).await.expect("the cluster serves").succeeded);
    assert!(guarded(&second, "second").await.expect("the cluster serves").succeeded);
    assert!(!third.is_finished(), "the lock has only one holder");
    drop(second);
    soon(third)
        .await
        .expect("no panic")
        .expect("the waiter is next")
        .release()
        .await
        .expect("the cluster serves");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_observer_sees_each_leader_of_an_election() {
    let cluster = Cluster::single_node();
    let client = cluster.client();
    let election = client.election("leader");
    assert_eq!(election.leader().await.expect("the node serves"), None);
    let mut leaders = election.observe();
    let first = election.campaign("one").ttl(LONG).await.expect("the election has no leader");
    assert_eq!(leaders.next().await.expect("the node serves").value, "one");
    first.proclaim("uno").await.expect("leadership is held");
    assert_eq!(leaders.next().await.expect("the node serves").value, "uno");
    let second = tokio::spawn(election.campaign("two").ttl(LONG).into_future());
    first.release().await.expect("the node serves");
    let second = soon(second).await.expect("no panic").expect("the waiter is next");
    let observed = leaders.next().await.expect("the node serves");
    assert_eq!((&observed.value[..], observed.token), (&b"two"[..], second.token()));
}

#[tokio::test(flavor = "multi_thread")]
async fn leases_and_locks_work_from_the_command_line() {
    let cluster = Cluster::single_node();
    let endpoints = cluster.endpoints();
    let run = |arguments: &[&str]| {
        let arguments = [&["--endpoints", &endpoints], arguments].concat();
        let output = tokio::task::block_in_place(|| chainfire(&arguments));
        (output.status.code(), String::from_utf8_lossy(&output.stdout).into_owned())
    };
    let (code, granted) = run(&["lease", "grant", "60"]);
    assert_eq!(code, Some(0));
    let lease = granted.split(' ').nth(1).expect("a lease ID").to_owned();
    assert_eq!(granted, format!("lease {lease} granted with TTL(60s)\n"));
    assert_eq!(run(&["put", "k", "v", "--lease", &lease]), (Some(0), "OK\n".to_owned()));
    let (_, status) = run(&["lease", "timetolive", &lease, "--keys"]);
    assert!(status.ends_with("attached keys([k])\n"), "{status}");
    assert_eq!(run(&["lease", "list"]).1, format!("found 1 leases\n{lease}\n"));
    let renewed = format!("lease {lease} keepalived with TTL(60)\n");
    assert_eq!(run(&["lease", "keep-alive", "--once", &lease]).1, renewed);
    assert_eq!(run(&["lease", "revoke", &lease]).1, format!("lease {lease} revoked\n"));
    assert_eq!(run(&["get", "k"]).1, "");
    let script = "test -n \"$CHAINFIRE_LOCK_TOKEN\" && echo \"$CHAINFIRE_LOCK_KEY\"; exit 3";
    let (code, printed) = run(&["lock", "jobs", "--", "sh", "-c", script]);
    assert_eq!(code, Some(3));
    assert!(printed.starts_with("jobs/"), "{printed}");
    assert_eq!(run(&["get", "--prefix", "jobs/"]).1, "", "the lock is released");

    // If the command's child survived, it would keep the output open and then print this.
    let script = "(sleep 60; echo late) & wait";
    let arguments =
        ["--endpoints", &endpoints, "lock", "jobs", "--ttl", "30s", "--", "sh", "-c", script];
    let arguments = arguments.map(str::to_owned);
    let locked =
        tokio::task::spawn_blocking(move || chainfire(&arguments.each_ref().map(|it| &**it)));
    let client = cluster.client();
    let holder = eventually("the lock is acquired", async || {
        client.prefix("jobs/").await.expect("read").kvs.pop()
    });
    client.leases().revoke(holder.await.lease).await.expect("revoked");
    let output = locked.await.expect("the command exits");
    assert_eq!(output.stdout, b"", "the command kept running without the lock");
    assert_eq!(output.status.code(), Some(1));
}

#[test]
fn a_command_does_not_outlive_the_holder_of_its_lock() {
    let cluster = Cluster::start(1);
    let endpoint = cluster.nodes[0].client.to_string();
    let script = "(printf x; sleep 60; echo late) & wait";
    let mut holder = command(&["--endpoints", &endpoint, "lock", "jobs", "--", "sh", "-c", script]);
    let mut holder = holder.stdin(Stdio::null()).stdout(Stdio::piped()).spawn().expect("started");
    holder.stdout.as_mut().expect("piped").read_exact(&mut [0]).expect("the command runs");
    holder.kill().expect("killed");
    let output = holder.wait_with_output().expect("the command exits");
    assert_eq!(output.stdout, b"", "the command kept running without the lock");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow; run with cargo test -- --ignored"]
async fn a_renewal_succeeds_when_every_member_takes_half_of_its_timeout_in_real_time() {
    let cluster = Cluster::start(3);
    let proxies = cluster.nodes.iter().map(|node| Proxy::in_front_of(node.client));
    let proxies = futures_util::future::join_all(proxies).await;
    let client = Client::builder()
        .endpoints(proxies.iter().map(|proxy| proxy.address.to_string()))
        .credentials(&root_credentials())
        .follow_leader(false)
        .timeout(WAIT_MAX)
        .build()
        .expect("a client");
    let lease = client.leases().grant(Duration::from_secs(600)).await.expect("granted");
    let one_way = Duration::from_millis(2_500);
    proxies.iter().for_each(|proxy| proxy.set(Link::Delayed(one_way)));
    let renewed = client.leases().keep_alive([lease.id]).timeout(4 * one_way).await;
    assert_eq!(renewed.expect("renewed"), [600]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow; run with cargo test -- --ignored"]
async fn renewals_are_pipelined_on_a_slow_network_in_real_time() {
    let (cluster, proxies) = with_default_timers_behind_proxies(Link::Open).await;
    let lease = cluster.client().leases().grant(Duration::from_secs(600)).await.expect("granted");
    let leader = cluster.leader().await;
    cluster.wait_converged().await;
    proxies.iter().for_each(|proxy| proxy.set(Link::Delayed(Duration::from_millis(250))));
    for member in [leader, (leader + 1) % 3] {
        let client = cluster.client_of(member);
        let mut renewals = tokio::task::JoinSet::new();
        // Without pipelining, at most two entries are in flight: one with renewals and one with the
        // leader's clock.
        eventually("four entries are in flight", async || {
            let client = client.clone();
            renewals.spawn(async move { client.leases().keep_alive([lease.id]).await });
            let status = cluster.status_of(cluster.leader().await).await?;
            (status.last_log_index >= status.applied_index + 4).then_some(())
        })
        .await;
        for renewed in renewals.join_all().await {
            assert_eq!(renewed.expect("renewed"), [600]);
        }
    }
}
