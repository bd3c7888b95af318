//! A mutation is applied once.

use crate::gateway::support::{
    OperationResponse, Request, Server, ahead, config, send_bytes_to, start_node,
};

const REPLAYED: &str = "x-chainfire-replayed";

#[tokio::test(flavor = "multi_thread")]
async fn a_write_sent_twice_is_done_once() {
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
        let first = server.send(&request).await.done();
        assert_eq!(first.value(REPLAYED), None);
        for _ in 0..2 {
            let again = server.send(&request).await.done();
            assert_eq!(again.value(REPLAYED), Some("true"), "{method} {target}");
            assert_eq!(again.text(), first.text(), "{method} {target}");
        }
    }
    // Reads may be repeated.
    for (target, body) in [("/v1/kv/range", r#"{"key":"aw=="}"#), ("/v1/kv/txn", "{}")] {
        let read = server.signed("POST", target, body);
        server.send(&read).await.done();
        server.send(&read).await.done();
    }
    server.node.shutdown().await;
}

/// Whoever captured it must not give a right back that was taken away since.
#[tokio::test(flavor = "multi_thread")]
async fn a_captured_change_of_rights_is_not_made_again() {
    let server = Server::start().await;
    let change = |json: &str| server.signed("POST", "/v1/access", json);
    let grant = change(r#"{"change":"grant-role","user":"ann","role":"app"}"#);
    for first in [
        change(r#"{"change":"add-user","user":"ann"}"#),
        change(r#"{"change":"add-role","role":"app"}"#),
        grant.clone(),
        change(r#"{"change":"revoke-role","user":"ann","role":"app"}"#),
    ] {
        server.send(&first).await.done();
    }
    assert_eq!(server.send(&grant).await.refusal(), (409, "Refused".to_owned()));
    let users = server.ask("GET", "/v1/users", "").await.done().json();
    let ann = users["records"].as_array().unwrap().iter().find(|user| user["name"] == "ann");
    assert_eq!(ann.expect("she is there")["roles"].as_array().map(Vec::len), Some(0));
    server.node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_nonce_lets_the_same_write_in_twice_within_a_second() {
    let server = Server::start().await;
    let bare = server.bare("PUT", "/v1/keys/k", "v");
    let date = bare.value("x-amz-date").expect("a date").to_owned();
    server.send(&server.sign(bare.clone())).await.done();
    let same = server.bare("PUT", "/v1/keys/k", "v").set("x-amz-date", &date);
    assert_eq!(server.send(&server.sign(same)).await.done().value(REPLAYED), Some("true"));
    for nonce in ["1", "2"] {
        server.send(&server.sign(bare.clone().header("x-chainfire-nonce", nonce))).await.done();
    }
    let version = server.ask("GET", "/v1/keys/k", "").await.done();
    assert_eq!(version.value("x-chainfire-version"), Some("3"));
    server.node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_of_before_a_restart_is_answered_again_and_one_for_another_node_refused() {
    let server = Server::start().await;
    let stolen = server.signed("PUT", "/v1/keys/k", "v");
    let unsent = server.signed("PUT", "/v1/keys/k", "w");
    server.send(&stolen).await.done();

    let other = Server::start().await;
    let elsewhere = other.send(&stolen).await;
    assert_eq!(elsewhere.refusal(), (403, "AccessDenied".to_owned()), "the host is another");
    other.node.shutdown().await;

    let (host, directory) = (server.host.clone(), server.directory);
    server.node.shutdown().await;
    let mut again = config(directory.path());
    again.listen_http = host.parse().expect("an address");
    let node = start_node(again).await;
    let server = Server { directory, node, host, signer: server.signer };
    for (request, replayed) in [(&stolen, Some("true")), (&unsent, None), (&stolen, Some("true"))] {
        assert_eq!(server.send(request).await.done().value(REPLAYED), replayed);
    }
    let now = server.ask("GET", "/v1/keys/k", "").await.done();
    assert_eq!((now.text(), now.value("x-chainfire-version")), ("w", Some("2")));
    server.node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refusal_of_the_store_is_answered_again() {
    let server = Server::start().await;
    let missing = server.signed("DELETE", "/v1/keys/none", Vec::new());
    for replayed in [None, Some("true"), Some("true")] {
        let response = server.send(&missing).await;
        assert_eq!(response.refusal().0, 404);
        assert_eq!(response.value(REPLAYED), replayed);
    }
    server.node.shutdown().await;
}

/// What every node of the cluster says that it is reached at.
const SHARED_NAME: &str = "store.test:80";

#[tokio::test(flavor = "multi_thread")]
async fn a_captured_write_is_done_once_at_whichever_node_it_comes_again() {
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
    let dated_ahead = first.sign(draft("w").set("x-amz-date", &ahead(60).to_string()));
    let mut revisions = Vec::new();
    for request in [&now, &dated_ahead] {
        let response = send_to(&at_first, request).await;
        assert_eq!(response.value(REPLAYED), None, "{}", response.text());
        revisions.push((request, revision_of(&response)));
    }
    for address in [other.http_addr().to_string(), at_first] {
        are_answered_again(&address, &revisions).await;
    }

    // All are started again, where they were.
    let mut configs = [config(first.directory.path()), second];
    configs[0].name = "a".to_owned();
    configs[0].advertise_http = Some(SHARED_NAME.to_owned());
    for (config, node) in configs.iter_mut().zip([&first.node, &other]) {
        (config.listen_http, config.listen_peer) = (node.http_addr(), node.peer_addr());
    }
    let again = other.http_addr();
    let Server { directory, node, signer, .. } = first;
    tokio::join!(other.shutdown(), node.shutdown());
    let [a, b] = configs;
    let (node, other) = tokio::join!(start_node(a), start_node(b));
    let first = Server { directory, node, host: SHARED_NAME.to_owned(), signer };
    are_answered_again(&again.to_string(), &revisions).await;
    let read = first.sign(first.draft("GET", "/v1/keys/k", "").set("host", SHARED_NAME));
    let read = send_to(&again.to_string(), &read).await.done();
    assert_eq!((read.text(), read.value("x-chainfire-version")), ("w", Some("2")));
    other.shutdown().await;
    first.node.shutdown().await;
}

async fn send_to(address: &str, request: &Request) -> OperationResponse {
    send_bytes_to(address, &request.to_bytes()).await
}

async fn are_answered_again(address: &str, answered: &[(&Request, String)]) {
    for (request, first) in answered {
        let again = send_to(address, request).await.done();
        assert_eq!((again.value(REPLAYED), &revision_of(&again)), (Some("true"), first));
    }
}

/// The revision that an answer names. Beside it stands the node that answers.
fn revision_of(response: &OperationResponse) -> String {
    let response: serde_json::Value = serde_json::from_str(response.text()).expect("JSON");
    response["header"]["revision"].as_str().expect("a revision").to_owned()
}
