//! Certificate reloads in a node that runs as a separate process.

use std::fs;
use std::path::Path;
use std::process::Command;

use chainfire::config::{NodeConfig, TlsConfig};
use chainfire::wait::{eventually, soon};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::certificates::{Authority, section};
use super::nodes::{config, free_addresses};
use crate::support::launch::{PROGRAM, Process};

async fn metrics(config: &NodeConfig) -> String {
    let mut stream = TcpStream::connect(config.listen_http).await.expect("listening");
    let request = b"GET /metrics HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n";
    stream.write_all(request).await.expect("sent");
    let mut response = String::new();
    soon(stream.read_to_string(&mut response)).await.expect("a response");
    response
}

/// Writes `config` to `path`, starts a node with it, and waits until the node is ready.
fn start(config: &NodeConfig, path: &Path) -> Process {
    fs::write(path, toml::to_string(config).expect("serialisable")).expect("written");
    let mut command = Command::new(PROGRAM);
    let node =
        Process::start(command.args(["serve", "--config"]).arg(path), &path.with_extension("log"));
    node.wait_ready();
    node
}

/// Sends SIGTERM, and checks that the node exits successfully.
fn stop(node: Process) {
    node.signal("TERM");
    assert!(node.wait_exit().success());
}

#[tokio::test]
async fn sighup_reloads_the_certificates_and_the_node_keeps_running() {
    let files = tempfile::tempdir().expect("a directory");
    let authority = Authority::new(files.path(), "ours");
    let client = Some(section(&authority.issue("node", &["127.0.0.1"]), None));
    let tls = TlsConfig { client, ..TlsConfig::default() };
    let mut config = config(&files.path().join("data"), tls);
    [config.listen_client, config.listen_peer, config.listen_http] = free_addresses();
    let path = files.path().join("node.toml");
    let node = start(&config, &path);

    node.signal("HUP");
    let reloaded = "chainfire_tls_reloads_total{listener=\"client\",outcome=\"ok\"} 1\n";
    eventually("the certificate is read again", async || metrics(&config).await.contains(reloaded))
        .await;
    stop(node);
}

#[test]
fn sighup_does_not_stop_a_node_without_certificates() {
    let files = tempfile::tempdir().expect("a directory");
    let config = config(&files.path().join("data"), TlsConfig::default());
    let mut node = start(&config, &files.path().join("node.toml"));
    node.signal("HUP");
    node.wait_logged("reloaded the log filter");
    stop(node);
}
