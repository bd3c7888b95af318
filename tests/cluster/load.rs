//! `top`, `throttle`, `du --history` and the log of slow requests.

use std::process::Output;
use std::time::Duration;

use chainfire::wait::eventually;
use serde_json::Value;
use tokio::time::timeout;

use crate::cluster::harness::{Cluster, chainfire};

fn run(cluster: &Cluster, line: &str) -> Output {
    let (endpoints, words) = (cluster.endpoints(), line.split(' ').collect::<Vec<_>>());
    chainfire(&[&["--endpoints", endpoints.as_str()][..], &words[..]].concat())
}

fn succeed(cluster: &Cluster, line: &str) -> String {
    let output = run(cluster, line);
    assert!(output.status.success(), "{line}: {output:?}");
    String::from_utf8(output.stdout).expect("valid UTF-8")
}

fn json(cluster: &Cluster, line: &str) -> Value {
    serde_json::from_str(&succeed(cluster, &format!("{line} -o json"))).expect("one object")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_through_a_follower_counts_once() {
    let cluster = Cluster::start(3);
    let client = cluster.client_of((cluster.leader().await + 1) % 3);
    client.put("warm-up", "").await.expect("put");
    for name in ["a", "b", "c"] {
        client.put(format!("/registry/pods/x/{name}"), vec![0; 100_000]).await.expect("put");
    }
    let report = json(&cluster, "top");
    // This is "/registry/pods/".
    assert_eq!(report["prefixes"][0]["prefix"], "L3JlZ2lzdHJ5L3BvZHMv", "{report}");
    assert_eq!(report["prefixes"][0]["load"]["requests"], 3, "{report}");
    assert_eq!(report["clients"][0]["client"]["address"], "127.0.0.1", "{report}");
    assert!(succeed(&cluster, "top").contains("  /registry/pods/\n"));
    for (prefix, is_mistyped) in [("/registry/pods/x/", false), ("registry/pods/", true)] {
        let said = run(&cluster, &format!("throttle 127.0.0.1 --for 1m --prefix {prefix}")).stderr;
        let said = String::from_utf8_lossy(&said);
        assert_eq!(said.contains("none of the prefixes"), is_mistyped, "{said}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_throttled_administrator_keeps_its_leases_and_can_lift_the_throttle() {
    let mut cluster = Cluster::start(3);
    let leader = cluster.leader().await;
    let granted = succeed(&cluster, "lease grant 600");
    let is_id = |word: &&str| word.len() > 5 && word.bytes().all(|byte| byte.is_ascii_hexdigit());
    let renew = format!(
        "lease keep-alive --once {}",
        granted.split_whitespace().find(is_id).expect("an ID")
    );

    let throttle = json(&cluster, "throttle 127.0.0.1 --for 10m --bytes 1");
    assert_eq!(throttle["members"].as_array().map(Vec::len), Some(3), "{throttle}");
    let client = cluster.client_of(leader);
    client.put("key", "value").await.expect("the first request passes");
    let slowed = timeout(Duration::from_millis(300), client.get("key").into_future()).await;
    assert!(!matches!(slowed, Ok(Ok(_))));
    succeed(&cluster, &renew);

    succeed(&cluster, "throttle 127.0.0.1 --for 10m --disconnect");
    for member in 0..3 {
        let client = cluster.client_of(member);
        let refused = client.put("key", "value").await.expect_err("disconnected").to_string();
        assert!(refused.contains("disconnected this client"), "{refused}");
        client.put("/registry/leases/kube-system/a", "held").await.expect("a lease passes");
    }
    succeed(&cluster, &renew);

    let stopped = (leader + 1) % 3;
    cluster.nodes[stopped].kill();
    let lifted = run(&cluster, "throttle 127.0.0.1 --lift");
    assert_eq!(lifted.status.code(), Some(1), "{lifted:?}");
    assert!(String::from_utf8_lossy(&lifted.stderr).contains("did not respond"), "{lifted:?}");
    client.get("key").await.expect("the members that respond have lifted it");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_throttle_outlasts_a_restart_of_each_member_in_turn() {
    let mut cluster = Cluster::start(3);
    cluster.leader().await;
    succeed(&cluster, "throttle 127.0.0.1 --for 10m --disconnect");
    for member in 0..3 {
        cluster.nodes[member].kill();
        cluster.nodes[member].start();
        cluster.nodes[member].wait_ready();
        let client = cluster.client_of(member);
        eventually("the restarted member refused the client", async || {
            let refused = client.get("key").await.err()?.to_string();
            refused.contains("disconnected this client").then_some(())
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slow_write_has_one_line_with_its_phases_and_without_its_value() {
    let mut cluster = Cluster::new(1);
    cluster.nodes[0].set_config("[limits]\nslow_request_ms = 1\n");
    cluster.start_all();
    let client = cluster.client();
    let line = eventually("a write was slow", async || {
        client.put("big\nkey", "secret".repeat(150_000)).await.ok()?;
        let log = cluster.nodes[0].log();
        log.lines().find(|line| line.contains("slow: put")).map(str::to_owned)
    })
    .await;
    assert!(line.contains(r#"key="big\nkey""#) && line.contains("address=127.0.0.1"), "{line}");
    for phase in ["queue", "disk", "quorum", "apply"] {
        let time = line.split_once(&format!(" {phase}_ms=")).expect(phase).1;
        assert!(time.starts_with(|it: char| it.is_ascii_digit()), "{line}");
    }
    let log = cluster.nodes[0].log();
    assert!(!log.contains("secretsecret") && !log.contains("commit and apply bytes=9000"), "{log}");
    assert_eq!(json(&cluster, "top")["slow_requests"][0]["operation"], "put");
    assert!(succeed(&cluster, "top").contains(" ms ("), "it names the longest phase");
}

#[tokio::test(flavor = "multi_thread")]
async fn du_shows_the_history_that_each_prefix_keeps() {
    let cluster = Cluster::single_node();
    let client = cluster.client();
    for key in ["/hot/a", "/hot/a", "/hot/a", "/cold/a"] {
        client.put(key, vec![0; 400_000]).await.expect("put");
    }
    let lines = succeed(&cluster, "du --history -o json");
    let rows: Vec<Value> =
        lines.lines().map(|it| serde_json::from_str(it).expect("JSON")).collect();
    // This is "/hot/".
    assert_eq!((rows.len(), &rows[0]["prefix"]), (2, &Value::from("L2hvdC8=")), "{lines}");
    for row in &rows {
        assert_eq!((&row["versions"], &row["bytes"]), (&Value::from(2), &Value::from(800_012)));
    }
}
