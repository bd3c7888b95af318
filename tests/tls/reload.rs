//! Certificates that change while a node runs.

use std::fs;

use chainfire::config::TlsConfig;
use chainfire::wait::{eventually, soon};

use super::certificates::{Authority, section};
use super::nodes::SingleNode;

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_new_certificate_is_served_without_a_restart_and_an_invalid_one_is_ignored() {
    let files = tempfile::tempdir().expect("a directory");
    let before = Authority::new(files.path(), "before");
    let after = Authority::new(files.path(), "after");
    let identity = before.issue("node", &["127.0.0.1"]);
    let client = Some(section(&identity, None));
    let server = SingleNode::start(TlsConfig { client, ..TlsConfig::default() }).await;
    let open = soon(server.client().tls(before.client()).connect()).await.expect("connected");
    soon(open.put("key", "before")).await.expect("put");

    // The node polls the files, so no signal is needed.
    let good = fs::read(&identity.certificate).expect("the file exists");
    fs::write(&identity.certificate, "no certificate").expect("writable");
    let labels = "listener=\"client\",outcome=\"failed\"";
    server.wait_for_metric(&format!("chainfire_tls_reloads_total{{{labels}}} 1")).await;
    soon(server.client().tls(before.client()).connect())
        .await
        .expect("the old certificate is still served");

    fs::write(&identity.certificate, good).expect("writable");
    after.issue("node", &["127.0.0.1"]);
    server.node.reload_certificates();
    eventually("the new certificate", async || {
        soon(server.client().tls(after.client()).connect()).await.is_ok()
    })
    .await;
    let stale = soon(server.client().tls(before.client()).connect()).await;
    assert!(stale.is_err(), "the old certificate is gone");
    soon(open.put("key", "after")).await.expect("an open connection still works");
    server.node.shutdown().await;
}
