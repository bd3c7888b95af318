//! Programs written for release 8844516. This file uses only that release's interface.

#![allow(deprecated)]

use std::time::Duration;

use chainfire::auth::signing_key::sha256;
use chainfire::auth::{self, AmzDate, KeyCache, KeyLookup, KnownKey, ReplayGuard, SecretKey};
use chainfire::client::{Client, Compact, Delete, Get, Put, Range, SendTxn, Step, Txn};
use chainfire::config::NodeConfig;
use chainfire::node::Node;
use chainfire::rpc::api::{SnapshotOpenRequest, SnapshotOpened, SnapshotReadRequest};
use chainfire::testing::patient;
use chainfire::types::command::Principal;
use chainfire::types::{
    AccessAnswer, AccessOperation, ClusterRequest, CompactAnswer, DeleteRangeAnswer, PutAnswer,
    RangeAnswer, TxnAnswer,
};
// These paths only have to resolve.
#[allow(unused_imports)]
use chainfire::{
    auth::{replay::REMEMBERED_MAX, session::AnswerMac},
    types::access::{
        AccessAnswer as _, AccessReply::Changed, Asked::Status, Grants, KeySpan, Need, visit_needs,
    },
    types::answer::{Answer::Put as _, KeyValue, OperationAnswer::DeleteRange, PutAnswer as _},
    types::command::COMMAND_FORMAT_VERSION,
    types::join::{ClusterAnswer as _, Roster as _},
    types::membership_call::{ClusterReply::Done, Standing as _},
    types::{
        AccessReply, Answer, Asked, ClusterAnswer, ClusterReply, Grants as _, OperationAnswer,
        Roster, Standing,
    },
};

use crate::interface::program::{Program, text};
use crate::support::launch::Process;

type Outcome = Result<(), Box<dyn std::error::Error>>;

async fn connect(program: &Program, endpoint: &str) -> Client {
    let builder =
        patient(Client::builder()).endpoints([endpoint]).credentials(&program.credentials());
    builder.connect().await.expect("the node is ready")
}

async fn start(program: &mut Program) -> (Process, Client) {
    let node = program.bootstrap().await;
    let client = connect(program, &node.address("client")).await;
    (node, client)
}

#[tokio::test]
async fn keys_are_written_read_and_backed_up() -> Outcome {
    let mut program = Program::current();
    let (_node, client) = start(&mut program).await;
    let put: Put = client.put("k", "v");
    let get: Get = client.get("k");
    let range: Range = client.prefix("");
    let PutAnswer { revision, .. } = put.await?;
    assert_eq!(get.await?.unwrap().mod_revision, revision);
    let txn: SendTxn = client.txn(Txn::new().then([Step::put("l", "w")]));
    assert!(matches!(txn.await?, TxnAnswer { succeeded: true, .. }));
    assert!(matches!(range.await?, RangeAnswer { count: 2, .. }));
    let delete: Delete = client.delete("k");
    let compact: Compact = client.compact(revision);
    assert!(matches!(delete.await?, DeleteRangeAnswer { deleted: 1, .. }));
    assert_eq!(compact.await?, CompactAnswer { revision: revision + 2 });

    let mut request = SnapshotOpenRequest::default();
    let info = loop {
        match client.snapshot_open(request).await? {
            SnapshotOpened::Writing { least_index } => request.least_index = Some(least_index),
            SnapshotOpened::Ready(info) => break info,
        }
    };
    let mut file = Vec::new();
    while (file.len() as u64) < info.size_bytes {
        let request = SnapshotReadRequest { digest: info.digest, offset_bytes: file.len() as u64 };
        file.extend(client.snapshot_read(request).await?.bytes);
    }
    std::fs::write(program.path("backup"), file)?;
    let status = text(&program.run("snapshot status backup -o json").await.stdout);
    let status: serde_json::Value = serde_json::from_str(&status)?;
    assert!(status["revision"] == revision + 2 && status["digest_ok"] == true, "{status}");
    Ok(())
}

#[tokio::test]
async fn users_and_members_are_managed() -> Outcome {
    let mut program = Program::current();
    let (_node, client) = start(&mut program).await;
    let _learner = program.add_learner().await;
    assert_eq!(client.who_am_i().await?.user, "root");
    let _: AccessAnswer =
        client.change_access(AccessOperation::AddUser { name: "u".into() }).await?;
    for name in ["r", "s"] {
        client.change_access(AccessOperation::AddRole { name: name.into() }).await?;
    }
    let key = client.create_key("u").await?;
    assert_eq!(client.users(None).await?.len(), 2);
    assert_eq!(client.roles(None).await?.len(), 2);
    assert_eq!(client.keys(None).await?.len(), 2);
    assert!(matches!(&client.users(Some("u")).await?[..], [user] if user.name == "u"));
    assert!(matches!(&client.roles(Some("s")).await?[..], [role] if role.name == "s"));
    assert!(matches!(&client.keys(Some("u")).await?[..], [it] if it.id == key.access_key_id));

    assert_eq!(client.status().await?.name, "a");
    assert_eq!(client.status_of_each().await.remove(0).1?.name, "a");
    assert_eq!(client.members().await?.len(), 2);
    let joined = client.joins().await?[0].join.node_id;
    let remove = ClusterRequest::Remove { node: "b".into(), force: false };
    assert_eq!(client.change_members(remove).await?, joined);
    Ok(())
}

#[tokio::test]
async fn the_directory_of_an_embedded_node_is_detached_with_the_data_dir_flag() -> Outcome {
    let program = Program::current();
    let any = "127.0.0.1:0".parse()?;
    // Keeps the listeners that the release lacks off their default ports.
    let defaults = NodeConfig::from_toml("listen_etcd = 'off'\nlisten_metrics = 'off'");
    let config = NodeConfig {
        data_dir: program.path("a"),
        listen_client: any,
        listen_peer: any,
        listen_http: any,
        ..defaults.unwrap_or_default()
    };
    assert_eq!(config.founders("127.0.0.1:7".parse()?).to_string(), "default=127.0.0.1:7");
    let node = Box::pin(Node::start(config)).await?;
    node.ready().await.unwrap();
    connect(&program, &node.client_addr().to_string()).await.put("k", "v").await?;
    node.shutdown().await;
    for invalid in ["snapshot detach", "snapshot detach a --data-dir a"] {
        assert_eq!(program.run(invalid).await.status.code(), Some(2), "{invalid}");
    }
    let output = program.run("snapshot detach --data-dir a --name copy -o json").await;
    assert!(text(&output.stdout).contains(r#""name":"copy""#), "{output:?}");
    Ok(())
}

#[tokio::test]
async fn a_node_starts_with_tuned_raft_timings() -> Outcome {
    for timings in [
        "election_timeout_max_ms = 500",
        "heartbeat_ms = 350\nelection_timeout_min_ms = 750",
        "quorum_loss_probe_interval_ms = 1600",
        "heartbeat_ms = 500\nelection_timeout_min_ms = 1500\nelection_timeout_max_ms = 3000\n\
         quorum_loss_probe_interval_ms = 6000",
    ] {
        let file = format!("[raft]\n{timings}");
        let effective = toml::to_string(&NodeConfig::from_toml(&file).unwrap().raft)?;
        assert!(timings.lines().all(|set| effective.lines().any(|it| it == set)), "{effective}");
        let program = Program::current();
        std::fs::write(program.path("node.toml"), file)?;
        program.serve("a", "--config node.toml").await;
    }
    let inverted = "[raft]\nelection_timeout_min_ms = 600\nelection_timeout_max_ms = 500";
    assert!(NodeConfig::from_toml(inverted).unwrap().validate().is_err());
    Ok(())
}

struct AnyKey;

impl KeyLookup for AnyKey {
    fn find(&self, _: &str) -> Option<KnownKey> {
        Some(KnownKey { principal: Principal("u".into()), secret_version: 1 })
    }

    fn secret(&self, _: &str) -> Option<SecretKey> {
        Some(SecretKey::new("secret"))
    }
}

#[test]
fn a_replay_guard_accepts_a_request_once() {
    let at = |seconds: u64| AmzDate::from_unix(Duration::from_secs(1_800_000_000 + seconds));
    let signer = auth::Signer::new("ID", AnyKey.secret("ID").unwrap(), "r", "s");
    let rules = auth::VerifyRules {
        region: "r".into(),
        service: "s".into(),
        authorities: vec!["h".into()],
    };
    let cache = KeyCache::new(sha256(b""));
    let guard = ReplayGuard::new(at(0), 2);
    for (target, seconds, accepted, case) in [
        ("/a", 0, false, "dated before the start"),
        ("/a", 1, true, "new"),
        ("/a", 1, false, "replayed"),
        ("/b", 1, true, "another request"),
        ("/c", 901, false, "full"),
        ("/c", 1_000, true, "the others have expired"),
        ("/a", 1, false, "replayed after the clock was set back"),
    ] {
        let now = at(seconds);
        let date = at(seconds).to_string();
        let mut headers = vec![("host", &b"h"[..]), ("x-amz-date", date.as_bytes())];
        let signature = signer.authorization("PUT", target, &headers, b"", now).unwrap();
        headers.push(("authorization", signature.as_bytes()));
        let head = auth::RequestHead { method: "PUT", target, headers: &headers };
        let verified = auth::verify(&AnyKey, &cache, &rules, &head, "".into(), now).unwrap();
        assert_eq!(guard.admit(&verified, now).is_ok(), accepted, "{case}");
    }
    assert_eq!(guard.len(), 1);
}
