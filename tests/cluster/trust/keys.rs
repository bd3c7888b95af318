//! Rotating the cluster key, and recovering root's access with it.

use std::fs;
use std::os::unix::fs::{MetadataExt as _, chown};
use std::path::{Path, PathBuf};

use chainfire::Client;
use chainfire::auth::{ClusterKey, Credentials};
use chainfire::client::{Error, Failure};
use chainfire::testing::patient;
use chainfire::wait::eventually;

use crate::cluster::backup::{refused, run_ok, text};
use crate::cluster::harness::{Cluster, chainfire, cluster_key_file, root_credentials};

fn with_own_key_file(count: usize) -> (Cluster, PathBuf) {
    let mut cluster = Cluster::new(count);
    let file = cluster.directory().join("cluster-key.toml");
    fs::copy(cluster_key_file(), &file).expect("copied with its mode");
    cluster.nodes.iter_mut().for_each(|node| node.set_cluster_key(&file));
    cluster.start_all();
    (cluster, file)
}

fn client(cluster: &Cluster, credentials: &Credentials) -> Client {
    let endpoints = cluster.nodes.iter().map(|node| node.client.to_string());
    let builder = patient(Client::builder()).endpoints(endpoints).credentials(credentials);
    builder.follow_leader(false).build().expect("valid addresses")
}

/// Waits until `command` is refused for this reason, and checks that it has left the key file alone.
async fn check_refusal(command: &[&str], file: &Path, reason: &str) {
    let before = fs::read(file).expect("read");
    eventually(reason, async || refused(command).contains(reason).then_some(())).await;
    assert_eq!(fs::read(file).expect("read"), before);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow; run with cargo test -- --ignored"]
async fn a_rotation_waits_for_every_member() {
    let (mut cluster, file) = with_own_key_file(3);
    let endpoint = cluster.nodes[0].client.to_string();
    let rotate = ["keygen", "rotate", text(&file), "--endpoints", &endpoint];
    let new_root = cluster.directory().join("new-root.toml");
    let check_refused = async |reason: &str| check_refusal(&rotate, &file, reason).await;
    let check_step_succeeds = async |step: &str| {
        let output = async || Some(chainfire(&rotate)).filter(|it| it.status.success());
        let output = eventually(step, output).await;
        assert!(output.stdout.starts_with(step.as_bytes()) && output.stderr.is_empty());
    };
    check_step_succeeds("step 1").await;
    for next in ["step 2", "step 3"] {
        check_refused("keys in this file: n1, n2, n3;").await;
        cluster.nodes[0].restart();
        cluster.nodes[1].restart();
        check_refused("keys in this file: n3;").await;
        cluster.nodes[2].kill();
        check_refused("unreachable or still joining: n3;").await;
        cluster.nodes[2].restart();
        if next == "step 2" {
            check_step_succeeds(next).await;
        }
    }
    let first = root_credentials().access_key_id;
    check_refused(&format!("{first} derives from the old keys")).await;
    run_ok(&["--endpoints", &endpoint, "key", "rotate", "root", "--out", text(&new_root)]);
    let as_new_root = ["--credentials", text(&new_root)];
    run_ok(&[&["--endpoints", &endpoint, "key", "remove", &first], &as_new_root[..]].concat());
    let rotate = [&rotate[..], &as_new_root].concat();
    let output = async || Some(chainfire(&rotate)).filter(|it| it.status.success());
    assert!(eventually("step 3", output).await.stdout.starts_with(b"step 3"));
    let check_refused = async |reason: &str| check_refusal(&rotate, &file, reason).await;

    // Distributing an outdated copy would lose the master key in use.
    fs::copy(cluster_key_file(), &file).expect("copied");
    check_refused("keys in this file: n1, n2, n3;").await;
    cluster.nodes[0].kill();
    check_refused("cannot query the members").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow; run with cargo test -- --ignored"]
async fn a_cluster_restarts_after_any_number_of_unchecked_steps() {
    let (mut cluster, file) = with_own_key_file(3);
    for steps in [2, 3, 5] {
        cluster.client().put("steps", steps.to_string()).await.expect("put");
        for _ in 0..steps {
            run_ok(&["keygen", "rotate", "--force", text(&file)]);
        }
        for node in &mut cluster.nodes {
            assert!(node.terminate().success());
            node.start();
        }
        cluster.nodes.iter().for_each(|node| node.wait_ready());
        let read = run_ok(&["--endpoints", &cluster.endpoints(), "get", "steps"]);
        assert!(read.contains(&steps.to_string()), "{read}");
    }
}

#[tokio::test]
async fn a_foreign_owner_of_the_cluster_key_is_reported_and_survives_a_rotation() {
    let (mut cluster, file) = with_own_key_file(1);
    assert!(!cluster.nodes[0].log().contains("is owned by"));
    // Only root can change the owner of a file and still read it.
    if chown(&file, Some(54_321), None).is_ok() {
        run_ok(&["keygen", "rotate", "--force", text(&file)]);
        assert_eq!(fs::metadata(&file).expect("it exists").uid(), 54_321);
        cluster.nodes[0].restart();
        cluster.nodes[0].wait_logged("the cluster key is owned by uid 54321").await;
    }
}

#[test]
fn a_refused_keygen_leaves_no_file() {
    let directory = tempfile::tempdir().expect("a directory");
    fs::write(directory.path().join("cluster-key.toml"), "in use").expect("written");
    assert!(refused(&["keygen", "--out", text(directory.path())]).contains("exists"));
    assert_eq!(fs::read_dir(directory.path()).expect("listed").count(), 1);
}

/// Recovers root without any credentials. Returns them, and the command's warnings.
fn recover(cluster: &Cluster, key: &Path, name: &str) -> (Credentials, String) {
    let out = cluster.directory().join(name);
    let lost = cluster.directory().join("lost.toml");
    let command = ["key", "recover-root", "--cluster-key", text(key), "--out", text(&out)];
    let global = ["--endpoints", &cluster.endpoints(), "--credentials", text(&lost)];
    let output = chainfire(&[&command[..], &global].concat());
    let warnings = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(output.status.success(), "{name}: {warnings}");
    (Credentials::load(&out).expect("a credentials file"), warnings)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow; run with cargo test -- --ignored"]
async fn the_cluster_key_recovers_root_from_every_state() {
    let (cluster, file) = with_own_key_file(3);
    let first = cluster.client().access();
    first.add_user("ann").await.expect("added");
    first.grant_role("ann", "root").await.expect("granted");
    let out = cluster.directory().join("ann.toml");
    run_ok(&["--endpoints", &cluster.endpoints(), "key", "create", "ann", "--out", text(&out)]);
    let ann = client(&cluster, &Credentials::load(&out).expect("written")).access();
    let recovered = async |name: &str| {
        let (credentials, warnings) = recover(&cluster, &file, name);
        client(&cluster, &credentials)
            .access()
            .add_user(name)
            .await
            .expect("the recovered key is an administrator's");
        let keys = ann.keys_of("root").await.expect("listed");
        (credentials, warnings, keys.iter().filter(|key| key.active).count())
    };

    let (_, warnings, active) = recovered("lost").await;
    assert_eq!((&warnings[..], active), ("", 2));
    let (temporary, warnings, active) = recovered("at-the-limit").await;
    assert!(warnings.contains("expires in 24 hours") && active == 3, "{warnings}");
    let temporary = client(&cluster, &temporary).access();
    temporary.remove_key(root_credentials().access_key_id).await.expect("as advised");
    let replacement = temporary.create_key("root").await.expect("as advised");

    ann.set_key_active(replacement.access_key_id, false).await.expect("deactivated");
    assert_eq!(recovered("deactivated").await.1, "");
    ann.revoke_role("root", "root").await.expect("revoked");
    ann.set_user_active("root", false).await.expect("disabled");
    assert_eq!(recovered("disabled").await.2, 1, "the old keys stay unusable");
    ann.remove_user("root").await.expect("removed");
    // The file is a step ahead of the nodes' keys.
    for _ in 0..2 {
        run_ok(&["keygen", "rotate", "--force", text(&file)]);
    }
    assert_eq!(recovered("removed").await.2, 1);

    eventually("each recovery is audited", async || {
        let read = |node: &Path| fs::read_to_string(node.join("audit-admin.log")).expect("read");
        let logs: String = cluster.nodes.iter().map(|node| read(&node.data_dir)).collect();
        (logs.matches(r#""user":"@node","action":"root_recover""#).count() == 5).then_some(())
    })
    .await;
}

#[tokio::test]
async fn the_cluster_key_can_only_recover_root_and_another_key_cannot() {
    let cluster = Cluster::start(1);
    cluster.client().access().add_user("ann").await.expect("added");
    let key = ClusterKey::load(cluster_key_file()).expect("a key file");
    let node = client(&cluster, &key.node_credentials());
    for outcome in [
        node.access().create_key("ann").await.map(drop),
        node.access().set_user_active("root", true).await.map(drop),
        node.access().keys().await.map(drop),
        node.put("key", "value").await.map(drop),
    ] {
        let is_denied = matches!(outcome, Err(Error::Failed(Failure::PermissionDenied { .. })));
        assert!(is_denied, "{outcome:?}");
    }

    let other = cluster.directory().join("other");
    let endpoints = cluster.endpoints();
    run_ok(&["keygen", "--out", text(&other), "--cluster-name", &key.cluster_name]);
    for (key, out, reason) in [
        (&*other.join("cluster-key.toml"), other.join("new.toml"), "predates a key rotation"),
        (cluster_key_file(), other.join("missing/new.toml"), "No such file"),
    ] {
        let command = ["key", "recover-root", "--cluster-key", text(key), "--out", text(&out)];
        let line = refused(&[&command[..], &["--endpoints", &endpoints]].concat());
        assert!(line.contains(reason) && !out.exists(), "{line}");
    }
    assert_eq!(cluster.client().access().keys().await.expect("listed").len(), 1);
}
