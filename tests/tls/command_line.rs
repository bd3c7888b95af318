//! The command line over TLS.

use std::process::Stdio;

use chainfire::config::TlsConfig;
use chainfire::wait::soon;
use tokio::process::Command;

use super::certificates::{Authority, section};
use super::nodes::SingleNode;

/// Runs a command, and returns its exit code and its combined output.
async fn chainfire(server: &SingleNode, arguments: &[&str]) -> (Option<i32>, String) {
    let output = Command::new(env!("CARGO_BIN_EXE_chainfire"))
        .args(["--endpoints", &server.node.client_addr().to_string(), "--timeout", "60s"])
        .args(["--credentials", "none"])
        .args(arguments)
        .env_remove("CHAINFIRE_ENDPOINTS")
        .stdin(Stdio::null())
        .output();
    let output = soon(output).await.expect("the binary starts");
    let text = [output.stdout, output.stderr].concat();
    (output.status.code(), String::from_utf8(text).expect("text"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn the_tls_flags_connect_to_a_node() {
    let files = tempfile::tempdir().expect("a directory");
    let authority = Authority::new(files.path(), "ours");
    let identity = authority.issue("node", &["127.0.0.1"]);
    let client = Some(section(&identity, Some(&authority.ca)));
    let server = SingleNode::start(TlsConfig { client, ..TlsConfig::default() }).await;
    let client = authority.issue("client", &["client"]);
    let text = |path: &std::path::Path| path.to_str().expect("text").to_owned();
    let ca = text(&authority.ca);
    let cert = text(&client.certificate);
    let key = text(&client.key);

    let all = ["--tls-ca", &ca, "--tls-cert", &cert, "--tls-key", &key];
    let put = chainfire(&server, &[&all[..], &["put", "key", "value"]].concat()).await;
    assert_eq!(put.0, Some(0), "{}", put.1);
    let get = chainfire(&server, &[&all[..], &["get", "--value-only", "key"]].concat()).await;
    assert_eq!(get, (Some(0), "value\n".to_owned()));

    let half = chainfire(&server, &[&all[..4], &["get", "key"]].concat()).await;
    assert_eq!(half.0, Some(2), "{}", half.1);
    assert!(half.1.contains("requires all of --tls-cert, --tls-key"), "{}", half.1);
    let missing = chainfire(&server, &["--tls-ca", "/no/such/ca.pem", "get", "key"]).await;
    assert_eq!(missing.0, Some(2), "{}", missing.1);
    assert!(missing.1.contains("/no/such/ca.pem"), "{}", missing.1);
    server.node.shutdown().await;
}
