//! A node as a process, with certificates.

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
    soon(stream.read_to_string(&mut response)).await.expect("an answer");
    response
}

/// A node of the binary, ready, started by `config`, which is written to `path`.
fn start(config: &NodeConfig, path: &Path) -> Process {
    fs::write(path, toml::to_string(config).expect("serialisable")).expect("written");
    let mut command = Command::new(PROGRAM);
    let node =
        Process::start(command.args(["serve", "--config"]).arg(path), &path.with_extension("log"));
    node.wait_ready();
    node
}

/// Asks it to stop; it must do so in order.
fn stop(node: Process) {
    node.signal("TERM");
    assert!(node.wait_exit().success());
}

#[tokio::test]
async fn a_hangup_reads_the_certificates_again_and_ends_nothing() {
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
fn a_hangup_changes_nothing_on_a_node_without_certificates() {
    let files = tempfile::tempdir().expect("a directory");
    let config = config(&files.path().join("data"), TlsConfig::default());
    let mut node = start(&config, &files.path().join("node.toml"));
    node.signal("HUP");
    node.wait_logged("reloaded the log filter");
    stop(node);
}
