//! Keys as paths.

use crate::gateway::support::{OperationResponse, Server};

#[tokio::test(flavor = "multi_thread")]
async fn a_value_is_a_body_and_its_revision_the_entity_tag() {
    let server = Server::start().await;
    let value: Vec<u8> = (0..=255).collect();
    let put = server.ask("PUT", "/v1/keys/app/a%20b", value.clone()).await.done();
    let tag = put.value("etag").expect("a tag").to_owned();
    let revision = put.json()["header"]["revision"].as_str().expect("a revision").to_owned();
    assert_eq!(tag, format!("\"{revision}\""));

    let got = server.ask("GET", "/v1/keys/app/a%20b", "").await.done();
    assert_eq!(got.body, value);
    assert_eq!(got.value("etag"), Some(&tag[..]));
    assert_eq!(got.value("content-type"), Some("application/octet-stream"));
    assert_eq!(got.value("x-chainfire-version"), Some("1"));
    assert_eq!(got.value("x-chainfire-create-revision"), Some(&revision[..]));
    assert_eq!(got.value("x-chainfire-lease"), None);
    assert_eq!(got.value("x-chainfire-request-id").map(str::len), Some(32));
    // The same key, written otherwise; a key that looks like it.
    assert_eq!(server.ask("GET", "/v1/keys/app%2Fa%20b", "").await.done().body, value);
    let other = server.ask("GET", "/v1/keys/app/a%2520b", "").await;
    assert_eq!(other.refusal(), (404, "NoSuchKey".to_owned()));

    server.ask("PUT", "/v1/keys/app/a%20b", "new").await.done();
    let old = server.ask("GET", &format!("/v1/keys/app/a%20b?revision={revision}"), "").await;
    assert_eq!(old.done().body, value);
    let stale = server.ask("GET", "/v1/keys/app/a%20b?serializable=true", "").await.done();
    assert_eq!(stale.text(), "new");

    let deleted = server.ask("DELETE", "/v1/keys/app/a%20b", "").await.done();
    assert_eq!(deleted.json()["deleted"], "1");
    let again = server.ask("DELETE", "/v1/keys/app/a%20b", "").await;
    assert_eq!(again.refusal(), (404, "NoSuchKey".to_owned()));
    server.node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_prefix_lists_pairs_as_json() {
    let server = Server::start().await;
    for key in ["app/a", "app/b", "app/c", "apple"] {
        server.ask("PUT", &format!("/v1/keys/{key}"), "value").await.done();
    }
    let keys = |response: &OperationResponse| -> Vec<String> {
        let json = response.json();
        let kvs = json["kvs"].as_array().expect("pairs").clone();
        kvs.iter().map(|pair| pair["key"].as_str().expect("a key").to_owned()).collect()
    };
    let all = server.ask("GET", "/v1/keys?prefix=app%2F", "").await.done();
    assert_eq!(keys(&all), ["YXBwL2E=", "YXBwL2I=", "YXBwL2M="]);
    assert_eq!(all.json()["count"], "3");
    assert!(all.json().get("more").is_none());
    let two = server.ask("GET", "/v1/keys?prefix=app%2F&limit=2", "").await.done();
    assert_eq!((keys(&two).len(), two.json()["more"].as_bool()), (2, Some(true)));
    let below = server.ask("GET", "/v1/keys/app?prefix", "").await.done();
    assert_eq!(keys(&below).len(), 4);
    let everything = server.ask("GET", "/v1/keys?prefix=", "").await.done();
    assert_eq!(keys(&everything).len(), 4);
    assert_eq!(server.ask("GET", "/v1/keys?prefix=none", "").await.done().json().get("kvs"), None);
    server.node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_makes_no_sense_is_refused_with_what_to_change() {
    let server = Server::start().await;
    let long = format!("/v1/keys/{}", "k".repeat(1_975));
    for (method, target, body, status, code) in [
        ("GET", "/v1/keys", "", 400, "InvalidRequest"),
        ("GET", "/v1/keys/a?limit=1", "", 400, "InvalidRequest"),
        ("GET", "/v1/keys/a?limt=1", "", 400, "InvalidRequest"),
        ("GET", "/v1/keys/a?prefix=b", "", 400, "InvalidRequest"),
        ("GET", "/v1/keys/a?revision=-1", "", 400, "InvalidRequest"),
        ("GET", "/v1/keys/a?revision=999999", "", 400, "FutureRevision"),
        ("GET", &long, "", 400, "InvalidRequest"),
        ("PUT", &long, "v", 400, "InvalidRequest"),
        ("PUT", "/v1/keys/a?prefix", "v", 400, "InvalidRequest"),
        ("PUT", "/v1/keys/a?lease=1", "v", 400, "InvalidRequest"),
        ("DELETE", "/v1/keys/a?prefix", "", 400, "InvalidRequest"),
        ("DELETE", "/v1/keys/a", "v", 400, "InvalidRequest"),
        ("GET", "/v1/keys/a", "v", 404, "NoSuchKey"),
        ("POST", "/v1/keys/a", "v", 405, "MethodNotAllowed"),
        ("PUT", "/v1/keys", "v", 405, "MethodNotAllowed"),
        ("GET", "/v1/kv/range", "", 405, "MethodNotAllowed"),
        ("GET", "/v1/elsewhere", "", 404, "NoSuchRoute"),
        ("GET", "/v1", "", 404, "NoSuchRoute"),
    ] {
        let response = server.ask(method, target, body).await;
        assert_eq!(response.refusal(), (status, code.to_owned()), "{method} {target}");
        let json = response.json();
        assert_eq!(json["request_id"].as_str(), response.value("x-chainfire-request-id"));
        assert!(!json["message"].as_str().expect("a message").is_empty());
    }
    let wrong = server.ask("POST", "/v1/keys/a", "").await;
    assert_eq!(wrong.value("allow"), Some("GET, PUT, DELETE"));
    server.node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_key_can_be_named_as_a_parameter() {
    let server = Server::start().await;
    for (number, key) in ["%2Fregistry%2F", "a%2F%2Fb", "..", "a%00b", "plain"].iter().enumerate() {
        let (target, value) = (format!("/v1/keys?key={key}"), number.to_string());
        server.ask("PUT", &target, value.clone()).await.done();
        assert_eq!(server.ask("GET", &target, "").await.done().text(), value);
        let head = server.ask("HEAD", &target, "").await;
        assert_eq!((head.status, head.text(), head.value("content-length")), (200, "", Some("1")));
    }
    assert_eq!(server.ask("GET", "/v1/keys/plain", "").await.done().text(), "4");
    let both = server.ask("GET", "/v1/keys/plain?key=other", "").await;
    assert_eq!(both.refusal(), (400, "InvalidRequest".to_owned()));
    server.ask("DELETE", "/v1/keys?key=..", "").await.done();
    assert_eq!(server.ask("GET", "/v1/keys?key=..", "").await.refusal().0, 404);
    server.node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_long_list_is_whole_or_read_page_by_page_at_one_moment() {
    let server = Server::start().await;
    // Three pages of the store's own.
    let value = vec![b'v'; 1_000_000];
    for number in 0..5 {
        server.ask("PUT", &format!("/v1/keys/long/{number}"), value.clone()).await.done();
    }
    let count = |response: &OperationResponse| response.json()["kvs"].as_array().map(Vec::len);
    let whole = server.ask("GET", "/v1/keys?prefix=long%2F", "").await.done();
    assert_eq!((count(&whole), whole.value("link")), (Some(5), None));
    let range = r#"{"key":"bG9uZy8=","range_end":"bG9uZzA="}"#;
    assert_eq!(count(&server.post("/v1/kv/range", range).await.done()), Some(5));

    let mut next = Some("/v1/keys?limit=2&prefix=long%2F".to_owned());
    let mut pages = Vec::new();
    while let Some(target) = next {
        let page = server.ask("GET", &target, "").await.done();
        pages.push(count(&page));
        let link = page.value("link").map(|link| link.split_once('>').expect("a link").0);
        next = link.map(|link| link.trim_start_matches('<').to_owned());
        // What is written meanwhile belongs to another moment.
        server.ask("PUT", "/v1/keys/long/9", "new").await.done();
    }
    assert_eq!(pages, [Some(2), Some(2), Some(1)]);

    for number in 10..25 {
        server.ask("PUT", &format!("/v1/keys/long/{number}"), value.clone()).await.done();
    }
    let too_long = server.ask("GET", "/v1/keys?prefix=long%2F", "").await;
    assert_eq!(too_long.refusal(), (413, "ResponseTooLarge".to_owned()));
    server.node.shutdown().await;
}
