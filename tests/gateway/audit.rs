//! Every rejected request and every write over HTTP is recorded in the audit log.

use serde_json::Value;

use crate::gateway::support::Server;

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn rejected_requests_and_writes_are_audited_with_their_caller() {
    let server = Server::start_with(|config| {
        config.audit.file = Some(config.data_dir.with_file_name("audit.jsonl"));
    })
    .await;
    let key_id = server.signer.access_key_id().to_owned();
    let changed = server.signed("PUT", "/v1/keys/app/k", "value");
    let expect_ok = server.send(&changed).await.expect_ok();
    let mut forged = server.signed("PUT", "/v1/keys/app/k", "value");
    forged.body[0] ^= 1;
    let forged = server.send(&forged).await;
    let unsigned = server.send(&server.draft("GET", "/v1/keys/app/k", "")).await;
    let read = |name| std::fs::read_to_string(server.directory.path().join(name)).unwrap();
    server.node.shutdown().await;

    let text = read("audit.jsonl") + &read("audit-refused.jsonl");
    let lines: Vec<Value> =
        text.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect();
    let put = lines.iter().find(|line| line["action"] == "put").expect("the change");
    assert_eq!((&put["decision"], &put["key_id"]), (&"allowed".into(), &key_id.clone().into()));
    let written = put["request_id"].as_str().expect("a request ID");
    assert!(
        written.starts_with(expect_ok.value("x-chainfire-request-id").expect("a request ID")),
        "{put}"
    );
    assert!(put["peer"].as_str().is_some_and(|peer| peer.starts_with("127.0.0.1:")), "{put}");
    for (response, reason, key_id) in [
        (forged, "SignatureDoesNotMatch", &key_id[..]),
        (unsigned, "MissingAuthenticationToken", ""),
    ] {
        let id = response.value("x-chainfire-request-id").expect("a request ID");
        let has_id = |line: &&Value| {
            line["request_id"].as_str().is_some_and(|written| written.starts_with(id))
        };
        let line = lines.iter().find(has_id).unwrap_or_else(|| panic!("no {reason} in {text}"));
        assert_eq!((&line["decision"], &line["reason"]), (&"refused".into(), &reason.into()));
        assert_eq!(line["key_id"], key_id);
        assert!(line["target"].as_str().is_some_and(|t| t.ends_with(" /v1/keys/app/k")), "{line}");
    }
    assert!(!text.contains("value"), "values are not logged");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_write_to_a_read_only_cluster_is_audited_as_authorized() {
    let server = Server::start().await;
    let client = chainfire::testing::patient(server.node.client_builder())
        .connect()
        .await
        .expect("connected");
    client.cluster().set_read_only(true).await.expect("root may");
    let response = server.call("PUT", "/v1/keys/k", "value").await;
    assert_eq!(response.refusal(), (403, "AccessDenied".to_owned()), "the released error");
    server.node.shutdown().await;

    let read = |name| std::fs::read_to_string(server.directory.path().join(name));
    assert_eq!(read("data/audit-refused.log").unwrap_or_default(), "");
    let changes = read("data/audit.log").expect("written");
    assert!(
        changes.contains(r#""decision":"allowed","reason":"","outcome":"refused""#),
        "{changes}"
    );
}
