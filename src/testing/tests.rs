//! Tests of supervision and embedding, on whole clusters in this process.

use std::collections::BTreeMap;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::Duration;

use futures_util::future::select_all;
use futures_util::{StreamExt as _, stream};
use tokio::time::timeout;

use super::{Cluster, ClusterError, patient};
use crate::client::{Error, Failure};
use crate::config::{NodeConfig, OptionalListener, TlsSection};
use crate::node::{ExitReason, Node};
use crate::ports::free_addresses;
use crate::runtime::{PANIC_AT_START, TaskKind, TaskTree};
use crate::storage::DataDir;
use crate::types::{Distrust, KeyRange, OperationError};
use crate::wait::{WAIT_MAX, eventually};

/// An owner, and the name of its task.
type Task = (&'static str, &'static str);

/// Starts two nodes, one of which joins, with every kind of background work.
async fn busy_cluster(directory: &Path) -> Result<Cluster, ClusterError> {
    let issued = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
    let certificate = directory.join("node.crt");
    let key = directory.join("node.key");
    std::fs::write(&certificate, issued.cert.pem()).unwrap();
    std::fs::write(&key, issued.signing_key.serialize_pem()).unwrap();
    std::fs::set_permissions(&key, PermissionsExt::from_mode(0o600)).unwrap();
    let configure = |_, config: &mut NodeConfig| {
        config.tls.http =
            Some(TlsSection { certificate: certificate.clone(), key: key.clone(), ca: None });
        config.listen_etcd = OptionalListener::At((config.listen_client.ip(), 0).into());
        config.listen_metrics = OptionalListener::At((config.listen_client.ip(), 0).into());
        config.backup.directory = Some(directory.into());
        config.backup.every_seconds = 3_600;
        config.history.keep_s = 1;
        config.history.keep_revisions = 1;
    };
    timeout(WAIT_MAX, Cluster::start_with(2, configure)).await.expect("the join ends")
}

fn nodes(cluster: &Cluster) -> impl Iterator<Item = &Node> {
    (0..).map_while(|index| cluster.node(index))
}

fn trees(cluster: &Cluster) -> Vec<TaskTree> {
    nodes(cluster).map(|node| node.current_handles().tasks).collect()
}

/// Runs a workload that needs every actor.
async fn use_everything(cluster: &Cluster, directory: &Path) {
    let client = cluster.client().await.unwrap();
    let mut watch = client.watch(KeyRange::single("leased")).await.unwrap();
    eventually("a put with a lease", async || {
        let ttl = Duration::from_secs(3);
        let start = tokio::time::Instant::now();
        let lease = client.leases().grant(ttl).await.unwrap().id;
        eventually("a renewal", async || client.leases().keep_alive([lease]).await.ok()).await;
        match client.put("leased", "value").lease(lease).await {
            // On a busy machine the lease can expire first.
            Err(Error::Failed(Failure::Operation(OperationError::LeaseNotFound { .. })))
                if start.elapsed() >= ttl =>
            {
                None
            }
            put => Some(put.unwrap()),
        }
    })
    .await;
    client.access().add_user("ann").await.unwrap();
    let mut events = 0;
    while events < 2 {
        events +=
            timeout(WAIT_MAX, watch.next()).await.expect("put, then expired").unwrap().events.len();
    }
    let is_compacted =
        async || (client.cluster().status().await.ok()?.compact_revision > 0).then_some(());
    eventually("a compaction", is_compacted).await;
    for node in nodes(cluster) {
        let reloaded = "chainfire_tls_reloads_total{listener=\"http\",outcome=\"ok\"} 0";
        eventually("a reload", async || {
            node.reload_certificates();
            (!node.metrics().render().contains(reloaded)).then_some(())
        })
        .await;
    }
    let files = || std::fs::read_dir(directory).unwrap().map(|file| file.unwrap().path());
    let backups = || files().filter(|path| path.extension().is_some_and(|it| it == "snap")).count();
    eventually("a backup of each node", async || (backups() == 2).then_some(())).await;
    let leaving = cluster.node(1).unwrap();
    eventually("the removal", async || {
        client.cluster().remove(leaving.id().to_string()).await.ok()
    })
    .await;
    assert_eq!(timeout(WAIT_MAX, leaving.failed()).await.unwrap(), ExitReason::Removed);
}

async fn work_resumes_after_a_panic(task @ (owner, name): Task, kind: TaskKind) {
    let directory = tempfile::tempdir().unwrap();
    let start = busy_cluster(directory.path());
    // A job may finish before the cluster is ready, so it is armed at startup. A loop is
    // interrupted while it runs.
    let cluster = match kind {
        TaskKind::Loop => start.await,
        _ => PANIC_AT_START.scope(task, start).await,
    };
    let cluster = cluster.unwrap_or_else(|error| panic!("{task:?}: {error}"));
    let owners: Vec<_> = trees(&cluster).iter().map(|tree| tree.of(owner)).collect();
    if kind == TaskKind::Loop {
        owners.iter().for_each(|tasks| tasks.inject_panic(name));
    }
    use_everything(&cluster, directory.path()).await;
    let statuses = || owners.iter().flat_map(|tasks| tasks.statuses()).filter(|it| it.name == name);
    let has_failed = async || statuses().any(|status| status.failures == 1).then_some(());
    eventually(&format!("the failure of {task:?}"), has_failed).await;
    eventually(&format!("every loop runs again after {task:?}"), async || {
        let actors = cluster.node(0).unwrap().actors();
        let mut tasks = actors.iter().flat_map(|actor| &actor.tasks);
        tasks.all(|task| !task.is_permanent || task.running == 1).then_some(())
    })
    .await;
    cluster.shutdown().await;
}

async fn the_node_ends_after_a_panic(task: Task) {
    let directory = tempfile::tempdir().unwrap();
    let reason = match PANIC_AT_START.scope(task, busy_cluster(directory.path())).await {
        Ok(cluster) => {
            let failures = nodes(&cluster).map(|node| Box::pin(node.failed()));
            let reason = timeout(WAIT_MAX, select_all(failures)).await;
            let reason = reason.unwrap_or_else(|_| panic!("{task:?} is not noticed")).0;
            cluster.shutdown().await;
            reason
        }
        Err(ClusterError::Failed(reason)) => reason,
        // The log is written to before `start` returns, so its failure is a start error.
        Err(error) => return assert!(error.to_string().contains(task.1), "{task:?}: {error}"),
    };
    assert!([10, 12].contains(&reason.code()), "{task:?}: {reason}");
    assert!(reason.to_string().contains(task.1), "{task:?}: {reason}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
#[ignore = "slow; run with cargo test -- --ignored"]
async fn after_a_panic_of_any_task_its_work_resumes_or_the_node_ends() {
    let directory = tempfile::tempdir().unwrap();
    let cluster = busy_cluster(directory.path()).await.unwrap();
    use_everything(&cluster, directory.path()).await;
    let mut registered = BTreeMap::new();
    for (owner, tasks) in trees(&cluster).iter().flat_map(TaskTree::owners) {
        registered.extend(tasks.statuses().iter().map(|task| ((owner, task.name), task.kind)));
    }
    cluster.shutdown().await;
    assert!(registered.len() >= 50, "{registered:?}");
    // On a busy machine, the timers of more clusters would leave no processor time for their joins.
    let trials = stream::iter(registered).for_each_concurrent(4, async |(task, kind)| {
        if task.0 == TaskTree::SUPERVISOR && kind != TaskKind::Request {
            Box::pin(the_node_ends_after_a_panic(task)).await
        } else {
            Box::pin(work_resumes_after_a_panic(task, kind)).await
        }
    });
    trials.await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_dropped_node_stops_and_frees_its_directory_and_ports() {
    let directory = tempfile::tempdir().unwrap();
    let mut config = NodeConfig::for_test(directory.path());
    [config.listen_client, config.listen_peer, config.listen_http] = free_addresses();
    let node = Node::start(config.clone()).await.unwrap();
    node.ready().await.unwrap();
    patient(node.client_builder()).connect().await.unwrap().put("key", "value").await.unwrap();
    drop(node);
    eventually("the release", async || (!DataDir::is_in_use(directory.path())).then_some(())).await;
    let node = Node::start(config).await.unwrap();
    node.ready().await.unwrap();
    let pair = patient(node.client_builder()).connect().await.unwrap().get("key").await.unwrap();
    assert_eq!(pair.unwrap().value, "value");
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
#[ignore = "slow; run with cargo test -- --ignored"]
async fn an_embedded_node_repairs_itself_and_serves_at_the_same_address() {
    let mut cluster = Cluster::start(3).await.unwrap();
    cluster.client().await.unwrap().put("key", "value").await.unwrap();
    let node = cluster.node(2).unwrap();
    node.current_handles().raft.trust().distrust(Distrust::StateDiffers { index: 3 });
    let healed = "chainfire_heals_total{outcome=\"healed\"} 1";
    eventually("the repair", async || node.metrics().render().contains(healed).then_some(())).await;
    timeout(WAIT_MAX, node.ready()).await.unwrap().unwrap();
    let client = patient(node.client_builder()).connect().await.unwrap();
    cluster.stop(0).await;
    assert_eq!(client.get("key").await.unwrap().unwrap().value, "value");
    cluster.restart(0).await.unwrap();
    cluster.node(0).unwrap().ready().await.unwrap();
    cluster.shutdown().await;
}
