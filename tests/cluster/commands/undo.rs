//! `rollback` of Kubernetes objects, and `history`. The objects are JSON, and no controller runs;
//! `tests/kubernetes/undo` has real ones.

use std::process::Output;

use chainfire::client::Client;
use chainfire::failpoint::SMALL_DISK_VARIABLE;
use chainfire::types::{KeyRange, KeyValue};
use chainfire::wait::eventually;
use serde_json::{Value, json};

use crate::cluster::etcd::limits::put;
use crate::cluster::harness::{Cluster, EtcdCluster, command, dump};

const NAMESPACE: &str = "/registry/namespaces/shop";
const DATABASE: &str = "/registry/statefulsets/shop/db";
const CLAIM: &str = "/registry/persistentvolumeclaims/shop/data";
const SECRET: &str = "/registry/secrets/shop/password";
const OTHER_SECRET: &str = "/registry/secrets/other/password";
const ENCRYPTED: &str = "k8s:enc:aescbc:v1:first:ciphertext";

/// A node, and commands that find it as they do in its container.
struct Store {
    cluster: Cluster,
    client: Client,
}

impl Store {
    fn new() -> Self {
        let cluster = Cluster::single_node();
        Self { client: cluster.client(), cluster }
    }

    async fn with_archive() -> Self {
        let mut cluster = Cluster::new(1);
        let directory = cluster.directory().join("archive");
        std::fs::create_dir(&directory).expect("created");
        let url = format!("file://{}", directory.display());
        cluster.nodes[0]
            .set_config(&format!("[backup]\narchive = {url:?}\narchive_interval_ms = 100"));
        cluster.start_all();
        cluster.nodes[0].wait_logged("archived a snapshot").await;
        Self { client: cluster.client(), cluster }
    }

    fn command(&self, arguments: &str) -> std::process::Command {
        let mut command = command(&Vec::from_iter(arguments.split(' ')));
        command.arg("--data-dir").arg(&self.cluster.nodes[0].data_dir);
        command
    }

    fn run(&self, arguments: &str) -> String {
        let output = self.command(arguments).output().expect("the binary starts");
        assert!(output.status.success(), "{arguments}: {}", output.stderr.escape_ascii());
        String::from_utf8(output.stdout).expect("valid UTF-8")
    }

    /// Runs a command that must fail for a reason, and change nothing.
    async fn assert_refused(&self, arguments: &str, reason: &str) {
        let before = self.contents().await;
        assert_failed(&self.command(arguments).output().expect("the binary starts"), reason);
        assert_eq!(self.contents().await, before);
    }

    async fn contents(&self) -> Vec<KeyValue> {
        dump(&self.client).await.expect("read")
    }

    async fn get(&self, key: &'static str) -> Option<KeyValue> {
        self.client.get(key).await.expect("read")
    }

    async fn put(&self, key: &'static str, value: impl Into<String>) -> u64 {
        self.client.put(key, value.into()).await.expect("put").revision
    }

    async fn delete(&self, keys: &[&'static str]) {
        for key in keys {
            self.client.delete_range(KeyRange::single(*key)).await.expect("deleted");
        }
    }

    async fn compact(&self) {
        self.client.compact(self.put("mark", "").await).await.expect("compacted");
    }

    /// Returns the last revision. The claim and the Secret are older than their owner.
    async fn create_shop(&self) -> u64 {
        self.put(OTHER_SECRET, ENCRYPTED).await;
        self.put(NAMESPACE, object(NAMESPACE, json!({}))).await;
        self.put(SECRET, ENCRYPTED).await;
        let owners = json!([{"kind": "StatefulSet", "name": "db", "uid": DATABASE}]);
        self.put(CLAIM, object(CLAIM, json!({"ownerReferences": owners}))).await;
        self.put(DATABASE, object(DATABASE, json!({}))).await
    }

    async fn begin_deletion(&self) -> u64 {
        let metadata = json!({"deletionTimestamp": "2026-01-01T00:00:00Z"});
        self.put(NAMESPACE, object(NAMESPACE, metadata)).await
    }
}

/// The key is also the UID, unless the metadata have one.
fn object(key: &str, mut metadata: Value) -> String {
    metadata["name"] = key.rsplit('/').next().into();
    if metadata["uid"].is_null() {
        metadata["uid"] = key.into();
    }
    json!({"apiVersion": "v1", "kind": "Thing", "metadata": metadata}).to_string()
}

fn assert_failed(output: &Output, reason: &str) {
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.code() == Some(1) && errors.contains(reason), "{reason}: {errors}");
}

fn values(pairs: Vec<KeyValue>) -> Vec<(bytes::Bytes, bytes::Bytes)> {
    let objects = pairs.into_iter().filter(|pair| pair.key.starts_with(b"/registry/"));
    objects.map(|pair| (pair.key, pair.value)).collect()
}

/// Returns one field of each version that `history -o json` has printed.
fn column(printed: &str, field: &str) -> Value {
    let version = |line| serde_json::from_str::<Value>(line).expect("JSON")[field].take();
    printed.lines().map(version).collect()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow; run with cargo test -- --ignored"]
async fn a_namespace_returns_from_an_earlier_snapshot_with_owners_first_and_itself_last() {
    let store = Store::with_archive().await;
    store.create_shop().await;
    let expected = values(store.contents().await);
    store.begin_deletion().await;
    store.delete(&[DATABASE, SECRET]).await;
    store.compact().await;
    store.run("snapshot archive");
    store.delete(&[CLAIM, NAMESPACE]).await;
    store.compact().await;

    let mut without_space = store.command("rollback --namespace shop --yes");
    let output = without_space.env(SMALL_DISK_VARIABLE, "1000000:").output().expect("it starts");
    assert_failed(&output, "set TMPDIR");
    let printed = store.run("rollback --namespace shop --yes");
    assert!(printed.contains("from the archive") && printed.contains("1  secrets"), "{printed}");
    assert_eq!(values(store.contents().await), expected);
    let mut revisions = Vec::new();
    for key in [DATABASE, CLAIM, SECRET, NAMESPACE] {
        revisions.push(store.get(key).await.expect("restored").create_revision);
    }
    assert!(revisions.is_sorted_by(|earlier, later| earlier < later), "{revisions:?}");

    let restored = store.contents().await;
    store.run("rollback --namespace shop --yes");
    assert_eq!(store.contents().await, restored);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_namespace_is_taken_from_before_its_deletion_and_never_overwritten() {
    let store = Store::new();
    let intact = store.create_shop().await;
    let during = store.begin_deletion().await;
    let rollback = "rollback --namespace shop --yes";
    store.assert_refused(rollback, "is still being deleted").await;
    store.delete(&[DATABASE, SECRET, CLAIM, NAMESPACE]).await;

    let printed = store.run(&format!("rollback {NAMESPACE} --rev {} --dry-run", during + 2));
    assert!(printed.contains(&format!("revision {intact}, from the history")), "{printed}");
    assert!(printed.contains("To restore, 4 objects"), "{printed}");
    store.assert_refused(&format!("rollback {DATABASE} --yes"), "Use --namespace shop").await;
    store.assert_refused("rollback --namespace shpo --yes", "has never existed").await;
    store.assert_refused("rollback shop --yes", "A namespace needs --namespace").await;

    store.put(OTHER_SECRET, ENCRYPTED.replace("first", "second")).await;
    store.assert_refused(rollback, "the key aescbc:v1:first").await;
    store.run("rollback --namespace shop --dry-run --force");
    store.put(NAMESPACE, object(NAMESPACE, json!({"uid": "another"}))).await;
    store.assert_refused(&format!("{rollback} --force"), &format!("--rev {intact}")).await;
    store.delete(&[NAMESPACE]).await;
    store.compact().await;
    store.assert_refused(rollback, "the cluster has no archive").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow; run with cargo test -- --ignored"]
async fn an_object_returns_with_its_dependents_in_one_revision() {
    let store = Store::new();
    let intact = store.create_shop().await;
    let expected = values(store.contents().await);
    store.delete(&[DATABASE, CLAIM, SECRET]).await;
    store.assert_refused(&format!("rollback {CLAIM} --rev {intact} -y"), "StatefulSet db").await;
    store.run(&format!("rollback {DATABASE} --yes"));
    let restored = store.contents().await;
    let revision = store.get(DATABASE).await.expect("restored").mod_revision;
    assert_eq!(restored.iter().filter(|pair| pair.mod_revision == revision).count(), 3);
    assert_eq!(values(restored), expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_range_that_matches_nothing_or_has_objects_that_would_not_last_is_refused() {
    let store = Store::new();
    let intact = store.create_shop().await;
    let expected = values(store.contents().await);
    store.delete(&[DATABASE, SECRET, CLAIM, NAMESPACE]).await;
    let rollback = |prefix| format!("rollback --prefix {prefix} --rev {intact} --yes");
    for (prefix, reason) in [
        ("/registry/*/shop/", "no key matches"),
        ("/registry/persistentvolumeclaims/", "unless its owner exists"),
        ("/registry/secrets/shop/", "is in a deleted namespace"),
    ] {
        store.assert_refused(&rollback(prefix), reason).await;
    }
    store.run(&rollback("/registry/"));
    assert_eq!(values(store.contents().await), expected);

    store.put("plain", "value").await;
    store.delete(&["plain"]).await;
    store.run("rollback plain --yes");
    assert_eq!(store.get("plain").await.expect("restored").value, "value");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow; run with cargo test -- --ignored"]
async fn a_repeated_rollback_names_a_lost_volume_and_never_advises_deleting_what_is_back() {
    let store = Store::new();
    let created = |uid, time| object(NAMESPACE, json!({"uid": uid, "creationTimestamp": time}));
    store.put(NAMESPACE, created("original", "2026-01-01T00:00:00Z")).await;
    let mut claim: Value = serde_json::from_str(&object(CLAIM, json!({}))).expect("JSON");
    claim["spec"] = json!({"volumeName": "gone"});
    let intact = store.put(CLAIM, claim.to_string()).await;
    // The claim stays, as if an interrupted run had created it.
    store.delete(&[NAMESPACE]).await;
    store.put(NAMESPACE, created("empty", "2026-01-02T00:00:00Z")).await;
    store.delete(&[NAMESPACE]).await;

    let printed = store.run(&format!("rollback --namespace shop --rev {intact} --yes"));
    assert!(printed.contains("shop/data: LOST"), "{printed}");
    store.assert_refused("rollback --namespace shop --yes", "an earlier rollback").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_history_of_a_deleted_key_continues_in_the_archive() {
    let store = Store::with_archive().await;
    let first = store.put("k", "a\nb").await;
    store.put("k", "a\nc").await;
    store.compact().await;
    store.put("k", "d\nc").await;
    store.delete(&["k"]).await;

    let printed = eventually("every author is logged", async || {
        let printed = store.run("history k -o json");
        (column(&printed, "author") == json!(["root", "root", "root", "root"])).then_some(printed)
    })
    .await;
    assert_eq!(column(&printed, "action"), json!(["deleted", "updated", "updated", "created"]));
    let changes = json!([[], ["- a", "+ d"], ["- b", "+ c"], ["+ a", "+ b"]]);
    assert_eq!(column(&printed, "changes"), changes);
    assert!(!printed.contains("\"time_ms\":null"), "{printed}");
    let page = store.run(&format!("history k -o json --limit 1 --rev {}", first + 1));
    assert_eq!(column(&page, "revision"), json!([first + 1]));
    store.assert_refused("history other", "has had no version").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow; run with cargo test -- --ignored"]
async fn a_write_through_a_follower_has_its_author_or_none() {
    let cluster = EtcdCluster::start(&[":", ":", ":"], &[]).await;
    cluster.move_leader(0).await;
    put(&cluster.connect(1).await, "k", 1).await.expect("served to a client without a name");
    assert!(cluster.chainfire(Some(1), &["put", "k", "v"]).status.success());
    eventually("another follower names the author", async || {
        let output = cluster.chainfire(Some(2), &["history", "k", "-o", "json"]);
        let authors = column(&String::from_utf8_lossy(&output.stdout), "author");
        (authors == json!(["root", null])).then_some(())
    })
    .await;
    let log = eventually("the leader has logged both", async || {
        let log = std::fs::read_to_string(cluster.directory().join("m0.etcd/audit.log")).ok()?;
        (log.matches(r#"write \"k\""#).count() == 2).then_some(log)
    })
    .await;
    assert!(!log.contains("@anyone"), "{log}");
}
