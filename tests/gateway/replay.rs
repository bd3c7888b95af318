//! A replayed write is applied only once.

use crate::gateway::support::{
    Request, Response, Server, config, seconds_from_now, send_bytes_to, start_node,
};

const REPLAYED: &str = "x-chainfire-replayed";

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_write_sent_twice_is_applied_once() {
    let server = Server::start().await;
    let json = |body: &str| body.to_owned().into_bytes();
    for (method, target, body) in [
        ("PUT", "/v1/keys/k", json("v")),
        ("POST", "/v1/kv/put", json(r#"{"key":"aw==","value":"dg=="}"#)),
        ("POST", "/v1/kv/txn", json(r#"{"success":[{"request_put":{"key":"aw=="}}]}"#)),
        ("POST", "/v1/kv/deleterange", json(r#"{"key":"bm9uZQ=="}"#)),
        ("POST", "/v1/kv/compaction", json(r#"{"revision":"2"}"#)),
        ("DELETE", "/v1/keys/k", Vec::new()),
    ] {
        let request = server.signed(method, target, body);
        let first = server.send(&request).await.expect_ok();
        assert_eq!(first.value(REPLAYED), None);
        for _ in 0..2 {
            let again = server.send(&request).await.expect_ok();
            assert_eq!(again.value(REPLAYED), Some("true"), "{method} {target}");
            assert_eq!(again.text(), first.text(), "{method} {target}");
        }
    }
    // Reads may be repeated.
    for (target, body) in [("/v1/kv/range", r#"{"key":"aw=="}"#), ("/v1/kv/txn", "{}")] {
        let read = server.signed("POST", target, body);
        server.send(&read).await.expect_ok();
        server.send(&read).await.expect_ok();
    }
    server.node.shutdown().await;
}

/// Replaying a captured grant must not restore a role that has since been revoked.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_replayed_access_change_is_not_applied_again() {
    let server = Server::start().await;
    let change = |json: &str| server.signed("POST", "/v1/access", json);
    let grant = change(r#"{"change":"grant-role","user":"ann","role":"app"}"#);
    for first in [
        change(r#"{"change":"add-user","user":"ann"}"#),
        change(r#"{"change":"add-role","role":"app"}"#),
        grant.clone(),
        change(r#"{"change":"revoke-role","user":"ann","role":"app"}"#),
    ] {
        server.send(&first).await.expect_ok();
    }
    assert_eq!(server.send(&grant).await.refusal(), (409, "Refused".to_owned()));
    let users = server.call("GET", "/v1/users", "").await.expect_ok().json();
    let ann = users["records"].as_array().unwrap().iter().find(|user| user["name"] == "ann");
    assert_eq!(ann.expect("the user exists")["roles"].as_array().map(Vec::len), Some(0));
    server.node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_nonce_allows_identical_writes_within_one_second() {
    let server = Server::start().await;
    let bare = server.bare("PUT", "/v1/keys/k", "v");
    let date = bare.value("x-amz-date").expect("a date").to_owned();
    server.send(&server.sign(bare.clone())).await.expect_ok();
    let same = server.bare("PUT", "/v1/keys/k", "v").set("x-amz-date", &date);
    assert_eq!(server.send(&server.sign(same)).await.expect_ok().value(REPLAYED), Some("true"));
    for nonce in ["1", "2"] {
        server
            .send(&server.sign(bare.clone().header("x-chainfire-nonce", nonce)))
            .await
            .expect_ok();
    }
    let version = server.call("GET", "/v1/keys/k", "").await.expect_ok();
    assert_eq!(version.value("x-chainfire-version"), Some("3"));
    server.node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_replay_is_recognized_after_a_restart_and_rejected_by_another_host() {
    let server = Server::start().await;
    let stolen = server.signed("PUT", "/v1/keys/k", "v");
    let unsent = server.signed("PUT", "/v1/keys/k", "w");
    server.send(&stolen).await.expect_ok();

    let other = Server::start().await;
    let elsewhere = other.send(&stolen).await;
    assert_eq!(elsewhere.refusal(), (403, "AccessDenied".to_owned()), "the host differs");
    other.node.shutdown().await;

    let host = server.host.clone();
    let directory = server.directory;
    server.node.shutdown().await;
    let mut again = config(directory.path());
    again.listen_http = host.parse().expect("an address");
    let node = start_node(again).await;
    let server = Server { directory, node, host, signer: server.signer };
    for (request, replayed) in [(&stolen, Some("true")), (&unsent, None), (&stolen, Some("true"))] {
        assert_eq!(server.send(request).await.expect_ok().value(REPLAYED), replayed);
    }
    let now = server.call("GET", "/v1/keys/k", "").await.expect_ok();
    assert_eq!((now.text(), now.value("x-chainfire-version")), ("w", Some("2")));
    server.node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_replay_of_a_failed_write_gets_the_same_error() {
    let server = Server::start().await;
    let missing = server.signed("DELETE", "/v1/keys/none", Vec::new());
    for replayed in [None, Some("true"), Some("true")] {
        let response = server.send(&missing).await;
        assert_eq!(response.refusal().0, 404);
        assert_eq!(response.value(REPLAYED), replayed);
    }
    server.node.shutdown().await;
}

/// The HTTP address that every node of the cluster advertises.
const SHARED_NAME: &str = "store.test:80";

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
#[ignore = "slow; run with cargo test -- --ignored"]
async fn a_write_is_applied_once_whichever_node_receives_the_replay() {
    let first = Server::start_with(|config| {
        config.name = "a".to_owned();
        config.advertise_http = Some(SHARED_NAME.to_owned());
    })
    .await;
    let mut second = config(&first.directory.path().join("b"));
    second.name = "b".to_owned();
    second.advertise_http = Some(SHARED_NAME.to_owned());
    second.join = vec![first.node.client_addr().to_string()];
    second.auth.cluster_key = Some(first.directory.path().join("data/cluster-key.toml"));
    let other = start_node(second.clone()).await;

    let at_first = first.node.http_addr().to_string();
    let draft = |value: &str| first.draft("PUT", "/v1/keys/k", value).set("host", SHARED_NAME);
    let now = first.sign(draft("v"));
    let dated_ahead = first.sign(draft("w").set("x-amz-date", &seconds_from_now(60).to_string()));
    let mut revisions = Vec::new();
    for request in [&now, &dated_ahead] {
        let response = send_to(&at_first, request).await;
        assert_eq!(response.value(REPLAYED), None, "{}", response.text());
        revisions.push((request, revision_of(&response)));
    }
    for address in [other.http_addr().to_string(), at_first] {
        assert_replayed(&address, &revisions).await;
    }

    // Restart both nodes on their previous addresses.
    let mut configs = [config(first.directory.path()), second];
    configs[0].name = "a".to_owned();
    configs[0].advertise_http = Some(SHARED_NAME.to_owned());
    for (config, node) in configs.iter_mut().zip([&first.node, &other]) {
        config.listen_http = node.http_addr();
        config.listen_peer = node.peer_addr();
    }
    let again = other.http_addr();
    let Server { directory, node, signer, .. } = first;
    tokio::join!(other.shutdown(), node.shutdown());
    let [a, b] = configs;
    let (node, other) = tokio::join!(start_node(a), start_node(b));
    let first = Server { directory, node, host: SHARED_NAME.to_owned(), signer };
    assert_replayed(&again.to_string(), &revisions).await;
    let read = first.sign(first.draft("GET", "/v1/keys/k", "").set("host", SHARED_NAME));
    let read = send_to(&again.to_string(), &read).await.expect_ok();
    assert_eq!((read.text(), read.value("x-chainfire-version")), ("w", Some("2")));
    other.shutdown().await;
    first.node.shutdown().await;
}

async fn send_to(address: &str, request: &Request) -> Response {
    send_bytes_to(address, &request.to_bytes()).await
}

async fn assert_replayed(address: &str, originals: &[(&Request, String)]) {
    for (request, first) in originals {
        let again = send_to(address, request).await.expect_ok();
        assert_eq!((again.value(REPLAYED), &revision_of(&again)), (Some("true"), first));
    }
}

/// Returns the revision in a response. The rest of the header depends on the responding node.
fn revision_of(response: &Response) -> String {
    let response: serde_json::Value = serde_json::from_str(response.text()).expect("JSON");
    response["header"]["revision"].as_str().expect("a revision").to_owned()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn an_administrative_change_is_applied_once_in_read_only_mode() {
    let server = Server::start().await;
    let client = server.node.client().await.expect("connected");
    client.cluster().set_read_only(true).await.expect("root may");
    let create =
        server.signed("POST", "/v1/access-keys", r#"{"user":"root","ends_in_seconds":900}"#);
    server.send(&create).await.expect_ok();
    assert_eq!(server.send(&create).await.refusal(), (409, "Refused".to_owned()));
    server.node.shutdown().await;
}
