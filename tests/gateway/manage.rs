//! What operators see and do over HTTP, and the console, which lives on it.

use chainfire::auth::{SecretKey, Signer};
use chainfire::wait::eventually;
use serde_json::{Value, json};

use crate::gateway::support::{OperationResponse, Server};

async fn ask(server: &Server, method: &str, target: &str, body: &Value) -> OperationResponse {
    let body = if body.is_null() { String::new() } else { body.to_string() };
    server.ask(method, target, body).await
}

async fn get(server: &Server, target: &str) -> Value {
    ask(server, "GET", target, &Value::Null).await.done().json()
}

/// The entries of all pages of a tree, folders with a `>`.
async fn tree(server: &Server, parameters: &str) -> Vec<String> {
    let (mut found, mut after) = (Vec::new(), String::new());
    loop {
        let page = get(server, &format!("/v1/tree?{after}limit=2&{parameters}")).await;
        for entry in page["entries"].as_array().expect("entries") {
            let decode = |name: &str| {
                let text = entry[name].as_str()?;
                let texts = [
                    ("YS8=", "a/"),
                    ("YS9i", "a/b"),
                    ("YS9iLw==", "a/b/"),
                    ("YS9iL2M=", "a/b/c"),
                    ("YS9kL2U=", "a/d/e"),
                    ("YS9kLw==", "a/d/"),
                    ("eg==", "z"),
                    ("Yg==", "b"),
                ];
                let known = texts.iter().find(|(encoded, _)| *encoded == text);
                Some(known.unwrap_or_else(|| panic!("{text}")).1)
            };
            let (key, folder) = (decode("key"), decode("folder"));
            let last = key.or(folder).expect("a key or a folder");
            after = format!("after={}&", last.replace('/', "%2F"));
            found.push(folder.map_or_else(|| last.to_owned(), |folder| format!(">{folder}")));
        }
        if page["more"] == false {
            return found;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_store_is_a_tree_page_by_page_at_any_revision() {
    let server = Server::start().await;
    for key in ["a/b", "a/b/c", "a/d/e", "b", "z"] {
        server.ask("PUT", &format!("/v1/keys/{key}"), "12345").await.done();
    }
    let revision = get(&server, "/v1/tree").await["revision"].as_u64().expect("a revision");
    server.ask("DELETE", "/v1/keys/b", "").await.done();
    assert_eq!(tree(&server, "separator=%2F").await, [">a/", "z"]);
    let before = format!("revision={revision}&separator=%2F");
    assert_eq!(tree(&server, &before).await, [">a/", "b", "z"]);
    assert_eq!(tree(&server, "prefix=a%2F&separator=%2F").await, ["a/b", ">a/b/", ">a/d/"]);
    assert_eq!(tree(&server, "prefix=a").await, ["a/b", "a/b/c", "a/d/e"]);
    let page = get(&server, "/v1/tree?prefix=z").await;
    assert_eq!(page["entries"][0]["bytes"], 5);
    for wrong in ["limit=0", "limit=1001", "limt=1", "revision=x"] {
        let refused = ask(&server, "GET", &format!("/v1/tree?{wrong}"), &Value::Null).await;
        assert_eq!(refused.refusal(), (400, "InvalidRequest".to_owned()), "{wrong}");
    }
    server.node.shutdown().await;
}

/// Makes a key that reads `app/` for some seconds.
async fn link(server: &Server, ends_in_seconds: u64) -> Signer {
    let range = json!({"key": "YXBwLw==", "range_end": "YXBwMA=="});
    let link = json!({"user": "root", "ends_in_seconds": ends_in_seconds, "only_reads": range});
    let made = ask(server, "POST", "/v1/access-keys", &link).await.done().json();
    let text = |name: &str| made[name].as_str().expect("a text").to_owned();
    let secret = SecretKey::new(text("secret_access_key"));
    Signer::new(text("access_key_id"), secret, text("cluster_name"), "chainfire")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_watch_ends_with_its_key_when_nothing_happens_too() {
    let server = Server::start().await;
    // Long enough for a slow machine to begin.
    let signer = link(&server, 8).await;
    let request = server.draft("GET", "/v1/watch?prefix=app%2F", "");
    // The whole response: it has an end.
    let watched = server.send(&server.sign_by(&signer, request)).await.done();
    assert!(watched.text().contains("\"code\":\"AccessDenied\""), "{}", watched.text());
    server.node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_link_reads_its_prefix_and_does_nothing_else() {
    let server = Server::start().await;
    server.ask("PUT", "/v1/keys/app/a", "1").await.done();
    server.ask("PUT", "/v1/keys/other", "2").await.done();
    // More than the two keys that last.
    for _ in 0..3 {
        link(&server, 600).await;
    }
    let signer = link(&server, 600).await;
    let as_link = async |method: &str, target: &str, body: &str| {
        let request = server.draft(method, target, body);
        server.send(&server.sign_by(&signer, request)).await
    };
    assert_eq!(as_link("GET", "/v1/keys/app/a", "").await.done().body, b"1");
    let who = as_link("GET", "/v1/whoami", "").await.done().json();
    assert_eq!((&who["user"], &who["only_reads"]["key"]), (&json!("root"), &json!("YXBwLw==")));
    assert_eq!(who["roles"], json!([]), "whoever has a link learns nothing of its maker");
    // Wherever a page is asked to begin, it shows no key from outside.
    for after in ["%00", "a", "app", "app%2Fa", "b", "zz%2Fz"] {
        let target = format!("/v1/tree?after={after}&prefix=app%2F");
        let page = as_link("GET", &target, "").await.done().json();
        let keys = page["entries"].as_array().unwrap().iter().map(|entry| &entry["key"]);
        assert!(keys.clone().all(|key| key == "YXBwL2E="), "{after}: {page}");
    }
    for (method, target, body) in [
        ("GET", "/v1/keys/other", ""),
        ("GET", "/v1/tree?prefix=o", ""),
        ("POST", "/v1/kv/range", "{\"key\":\"AA==\",\"range_end\":\"AA==\"}"),
        ("PUT", "/v1/keys/app/a", "3"),
        ("POST", "/v1/lease/grant", "{\"TTL\":60}"),
        ("GET", "/v1/audit", ""),
        ("GET", "/v1/nodes", ""),
        ("GET", "/v1/users", ""),
        ("POST", "/v1/access-keys", "{\"user\":\"root\"}"),
    ] {
        let refused = as_link(method, target, body).await;
        assert_eq!(refused.refusal(), (403, "AccessDenied".to_owned()), "{method} {target}");
    }
    // Somebody can still administer the cluster: a temporary key does not count.
    let keys = get(&server, "/v1/access-keys?user=root").await;
    let lasting = keys["records"].as_array().unwrap().iter().find(|key| key["temporary"] == false);
    let disable = json!({"change": "disable-key", "id": lasting.expect("the first key")["id"]});
    let refused = ask(&server, "POST", "/v1/access", &disable).await;
    assert_eq!(refused.status, 400, "{}", refused.text());
    server.node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_operator_sees_nodes_leases_and_who_wrote_a_revision() {
    let server = Server::start().await;
    let written = server.ask("PUT", "/v1/keys/app/a", "1").await.done().json();
    let revision: u64 = written["header"]["revision"].as_str().unwrap().parse().unwrap();
    let nodes = get(&server, "/v1/nodes").await;
    assert_eq!(
        (&nodes[0]["role"], &nodes[0]["status"]["role"]),
        (&json!("voter"), &json!("leader"))
    );
    assert_eq!(nodes[0]["status"]["revision"], revision);
    assert_eq!(get(&server, "/v1/rates").await["step_seconds"], 30);
    assert_eq!(get(&server, "/v1/joins").await, json!([]));

    let lease = ask(&server, "POST", "/v1/lease/grant", &json!({"TTL": 600})).await.done().json();
    let put = json!({"key": "YQ==", "value": "", "lease": lease["ID"]});
    ask(&server, "POST", "/v1/kv/put", &put).await.done();
    let leases = get(&server, "/v1/leases").await;
    assert_eq!(leases["leases"][0]["id"], lease["ID"]);
    assert_eq!((&leases["leases"][0]["keys"], &leases["more"]), (&json!(["YQ=="]), &json!(false)));

    // Lines are written soon, not at once.
    let line = eventually("the put is audited", async || {
        get(&server, &format!("/v1/audit?revision={revision}")).await["lines"].get(0).cloned()
    })
    .await;
    assert_eq!((&line["user"], &line["action"]), (&json!("root"), &json!("put")));
    // A transaction that changes nothing made no revision, though it is answered with one.
    let nothing = json!({"success": [{"request_delete_range": {"key": "bm9uZQ=="}}]});
    ask(&server, "POST", "/v1/kv/txn", &nothing).await.done();
    let newest = eventually("the transaction is audited", async || {
        let newest = get(&server, "/v1/audit?limit=1").await;
        (newest["lines"][0]["action"] == "txn").then_some(newest)
    })
    .await;
    assert_eq!(newest["lines"][0]["revision"], 0, "{newest}");
    let newest = get(&server, "/v1/audit?limit=1").await;
    assert_eq!(newest["lines"].as_array().map(Vec::len), Some(1));
    assert!(newest["before"].as_u64().is_some_and(|before| before > 0), "{newest}");

    let joining = json!({"change": "expect", "peer_addr": "127.0.0.1:9", "learner": true});
    let expected = ask(&server, "POST", "/v1/members", &joining).await.done().json();
    let joins = get(&server, "/v1/joins").await;
    assert_eq!((&joins[0]["id"], &joins[0]["phase"]), (&expected["node_id"], &json!("expected")));
    let lost = json!({"user": "root", "ends_in_seconds": 60, "only_reads": null});
    assert_eq!(ask(&server, "POST", "/v1/access-keys", &lost).await.refusal().0, 400);
    let unknown = json!({"change": "promote", "node": "nobody", "fast": true});
    assert_eq!(ask(&server, "POST", "/v1/members", &unknown).await.refusal().0, 400);
    server.node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_console_is_shown_backups_and_administration_and_names_members_by_id() {
    let server = Server::start_with(|config| {
        config.name = "2".to_owned();
        config.backup.directory = Some(config.data_dir.with_file_name("missing"));
        config.backup.every_seconds = 3_600;
    })
    .await;
    let change = async |change: Value| ask(&server, "POST", "/v1/members", &change).await;
    change(json!({"change": "expect", "peer_addr": "127.0.0.1:9"})).await.done();
    let ambiguous = change(json!({"change": "cancel", "node": "2"})).await;
    assert!(ambiguous.text().contains("2 is ambiguous"), "{}", ambiguous.text());
    let cancelled = change(json!({"change": "cancel", "node": "id:2"})).await.done();
    assert_eq!(cancelled.json()["node_id"], 2);
    server.ask("PUT", "/v1/keys/a", "value").await.done();
    let backup = eventually("the backup fails and the cancellation is audited", async || {
        let backup = get(&server, "/v1/nodes").await[0]["backup"].clone();
        let audit = get(&server, "/v1/audit?kind=administration").await;
        (backup["error"].is_string() && audit["lines"][0]["action"] == "member_cancel")
            .then_some(backup)
    })
    .await;
    assert_eq!(backup["every_seconds"], 3_600);
    assert_eq!((&backup["age_seconds"], &backup["overdue"]), (&json!(null), &json!(false)));
    server.node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_console_is_open_to_everybody_and_knows_nothing() {
    let server = Server::start().await;
    let port = server.node.http_addr().port();
    let open = async |target: &str, headers: &[(&str, &str)]| {
        let mut request = server.bare("GET", target, "");
        for (name, value) in headers {
            request = request.header(name, value);
        }
        server.send(&request).await
    };
    assert_eq!(server.node.console_url(), Some(format!("http://localhost:{port}/ui/")));
    let page = open("/ui/", &[]).await.done();
    let policy = page.value("content-security-policy").expect("a policy");
    assert!(policy.starts_with("default-src 'none'; script-src 'self';"), "{policy}");
    assert!(page.text().contains("console.js"), "{}", page.text());
    let tag = page.value("etag").expect("a tag");
    assert_eq!(open("/ui/", &[("if-none-match", tag)]).await.status, 304);
    assert_eq!(open("/ui", &[]).await.value("location"), Some("/ui/"));
    let cluster = open("/ui/cluster.json", &[]).await.done().json();
    assert_eq!(cluster, json!({"cluster_name": "chainfire", "authentication": true}));
    assert_eq!(open("/ui/nothing", &[]).await.status, 404);
    server.node.shutdown().await;

    let server = Server::start_with(|config| config.http.console = false).await;
    assert_eq!(server.send(&server.bare("GET", "/ui/", "")).await.status, 404);
    server.node.shutdown().await;
}
