//! What a node writes is its owner's alone, and its metrics can have a port of their own.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use chainfire::wait::WAIT_MAX;

use crate::support::launch::{Process, after_shell};

/// A node that a careless shell started, ready.
fn start(data_dir: &Path) -> Process {
    let any = "127.0.0.1:0";
    let mut command = after_shell("umask 0");
    command
        .args(["serve", "--listen-client", any, "--listen-peer", any, "--listen-http", any])
        .args(["--listen-etcd", "off", "--listen-metrics", any, "--data-dir"])
        .arg(data_dir);
    let node = Process::start(&mut command, &data_dir.with_extension("log"));
    node.wait_ready();
    node
}

fn get(address: &str, path: &str) -> String {
    let mut stream = TcpStream::connect(address).expect("it listens");
    stream.set_read_timeout(Some(WAIT_MAX)).expect("a timeout");
    let request = format!("GET {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).expect("sent");
    let mut response = String::new();
    stream.read_to_string(&mut response).expect("answered");
    response
}

/// Everything below a directory that others may use.
fn open_to_others(directory: &Path) -> Vec<String> {
    let mut found = Vec::new();
    for entry in fs::read_dir(directory).expect("readable") {
        let entry = entry.expect("readable");
        let metadata = entry.metadata().expect("it is there");
        let mode = metadata.permissions().mode() & 0o777;
        if mode & 0o077 != 0 {
            found.push(format!("{} {mode:o}", entry.path().display()));
        }
        if metadata.is_dir() {
            found.extend(open_to_others(&entry.path()));
        }
    }
    found
}

#[test]
fn what_a_node_writes_is_its_owners_whatever_the_umask_and_the_directory() {
    let parent = tempfile::tempdir().expect("a directory");
    let data_dir = parent.path().join("data");
    fs::create_dir(&data_dir).expect("made");
    fs::set_permissions(&data_dir, fs::Permissions::from_mode(0o777)).expect("open to all");
    let node = start(&data_dir);
    assert_eq!(open_to_others(&data_dir), Vec::<String>::new());
    drop(node);
}

#[test]
fn metrics_and_probes_have_a_port_that_serves_nothing_else() {
    let parent = tempfile::tempdir().expect("a directory");
    let node = start(&parent.path().join("data"));
    let address = &node.address("metrics");
    assert!(get(address, "/livez").starts_with("HTTP/1.1 200"));
    assert!(get(address, "/metrics").contains("\nchainfire_"));
    assert!(get(address, "/v1/keys/a").starts_with("HTTP/1.1 404"));
}

#[test]
fn a_join_leaves_a_directory_of_somebody_else_as_it_is() {
    let mut cluster = crate::cluster::harness::Cluster::of_one();
    let place = cluster.add_joining("n2");
    let node = &mut cluster.nodes[place];
    fs::create_dir_all(node.data_dir.join("member/wal")).expect("made");
    node.start();
    assert_eq!(node.wait_exit().code(), Some(1));
    assert!(node.log().contains("is not empty (member)"), "{}", node.log());
    assert_eq!(fs::read_dir(&node.data_dir).expect("listed").count(), 1);
}
