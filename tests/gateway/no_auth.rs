//! A node without authentication.

use chainfire::config::ListenEtcd;

use crate::gateway::support::Server;

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn without_authentication_local_requests_are_served_and_cross_site_requests_are_not() {
    let server = Server::start_with(|config| config.auth.insecure_no_auth = true).await;
    let bare = |method: &str, body: &str| server.bare(method, "/v1/keys/k", body);
    server.send(&bare("PUT", "v")).await.expect_ok();
    assert_eq!(server.send(&bare("GET", "")).await.expect_ok().text(), "v");
    let denied = (403, "AccessDenied".to_owned());
    let page = bare("PUT", "w").header("origin", "http://example.com");
    assert_eq!(server.send(&page).await.refusal(), denied);
    // A browser sends no `Origin` header when a page loads a script or an image.
    let script = bare("GET", "").header("sec-fetch-site", "cross-site");
    assert_eq!(server.send(&script).await.refusal(), denied);
    let own = bare("GET", "").header("sec-fetch-site", "same-origin");
    let own =
        server.send(&own.header("origin", &format!("http://{}", server.host))).await.expect_ok();
    assert_eq!(own.value("x-content-type-options"), Some("nosniff"));
    let rebound = bare("PUT", "w").set("host", "example.com");
    assert_eq!(server.send(&rebound).await.refusal(), denied);
    let twice = bare("PUT", "w").header("host", &server.host);
    assert_eq!(server.send(&twice).await.refusal(), denied);
    let dots = server.bare("PUT", "/v1/keys/a/../k", "w");
    assert_eq!(server.send(&dots).await.refusal(), (400, "InvalidURI".to_owned()));
    assert_eq!(server.send(&bare("GET", "")).await.expect_ok().text(), "v");
    server.node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn the_etcd_listener_also_rejects_cross_site_requests() {
    let server = Server::start_with(|config| {
        config.auth.insecure_no_auth = true;
        config.listen_etcd = ListenEtcd::At("127.0.0.1:0".parse().expect("a valid address"));
    })
    .await;
    let etcd = server.node.etcd_addr().expect("the node is listening").to_string();
    let call = async |headers: &[(&str, &str)]| {
        let mut request =
            server.bare("POST", "/v3/kv/range", "{\"key\":\"aw==\"}").set("host", &etcd);
        for (name, value) in headers {
            request = request.header(name, value);
        }
        crate::gateway::support::send_bytes_to(&etcd, &request.to_bytes()).await.status
    };
    assert_eq!(call(&[]).await, 200);
    assert_eq!(call(&[("origin", "http://example.com")]).await, 403);
    assert_eq!(call(&[("sec-fetch-site", "cross-site")]).await, 403);
    assert_eq!(call(&[("origin", &format!("http://{etcd}"))]).await, 200);
    server.node.shutdown().await;
}
