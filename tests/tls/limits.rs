//! Limits on the time and the connections that TLS clients can use.

use chainfire::config::TlsConfig;
use chainfire::wait::{eventually, soon};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::certificates::{Authority, section};
use super::nodes::SingleNode;

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_stalled_tls_handshake_times_out() {
    let files = tempfile::tempdir().expect("a directory");
    let authority = Authority::new(files.path(), "ours");
    let identity = authority.issue("node", &["127.0.0.1"]);
    let client = Some(section(&identity, None));
    let server = SingleNode::start_with(TlsConfig { client, ..TlsConfig::default() }, |config| {
        config.auth.insecure_no_auth = true;
        config.limits.handshake_timeout_ms = 200;
    })
    .await;
    // No bytes, a partial record header, and an incomplete record.
    for sent in [&b""[..], b"\x16\x03\x01", b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc"] {
        let mut socket = TcpStream::connect(server.node.client_addr()).await.expect("listening");
        socket.write_all(sent).await.expect("sent");
        let mut response = Vec::new();
        let _ = soon(socket.read_to_end(&mut response)).await;
        assert_eq!(response, b"", "{sent:?}");
    }
    let labels = "listener=\"client\",reason=\"timeout\"";
    server.wait_for_metric(&format!("chainfire_refused_connections_total{{{labels}}} 3")).await;
    let connect = async || server.client().tls(authority.client()).connect().await;
    eventually("a handshake finishes before the timeout", connect).await;
    server.node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_connection_beyond_the_limit_gets_an_error_message() {
    let files = tempfile::tempdir().expect("a directory");
    let authority = Authority::new(files.path(), "ours");
    let identity = authority.issue("node", &["127.0.0.1"]);
    let client = Some(section(&identity, None));
    let server = SingleNode::start_with(TlsConfig { client, ..TlsConfig::default() }, |config| {
        config.auth.insecure_no_auth = true;
        config.limits.client_connections_max = 1;
    })
    .await;
    let first = soon(server.client().tls(authority.client()).connect()).await.expect("connected");
    let second = soon(server.client().tls(authority.client()).connect()).await;
    let second = second.expect_err("one too many").to_string();
    assert!(second.contains("limit of 1 connections to the node"), "{second}");
    server.wait_for_refusal("client", "full").await;
    drop(first);
    eventually("the connection slot is free", async || {
        soon(server.client().tls(authority.client()).connect()).await.is_ok()
    })
    .await;
    server.node.shutdown().await;
}
