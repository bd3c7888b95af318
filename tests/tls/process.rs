//! Checks, reloads and repairs of a node that runs as a separate process.

use std::fs;
use std::path::Path;

use chainfire::config::{NodeConfig, TlsConfig};
use chainfire::wait::{eventually, soon};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::certificates::{Authority, section};
use super::nodes::config;
use crate::support::launch::{PROGRAM, Process, patient_command};
use crate::support::ports::free_addresses;

async fn metrics(config: &NodeConfig) -> String {
    let mut stream = TcpStream::connect(config.listen_http).await.expect("listening");
    let request = b"GET /metrics HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n";
    stream.write_all(request).await.expect("sent");
    let mut response = String::new();
    soon(stream.read_to_string(&mut response)).await.expect("a response");
    response
}

/// Writes `config` to `path`, and starts a node with it.
fn launch(config: &NodeConfig, path: &Path) -> Process {
    fs::write(path, toml::to_string(config).expect("serialisable")).expect("written");
    let mut command = patient_command(PROGRAM);
    Process::start(command.args(["serve", "--config"]).arg(path), &path.with_extension("log"))
}

/// Like `launch`, and waits until the node is ready.
fn start(config: &NodeConfig, path: &Path) -> Process {
    let node = launch(config, path);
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
fn a_check_beside_a_running_node_reads_the_files_and_creates_nothing() {
    let files = tempfile::tempdir().expect("a directory");
    let authority = Authority::new(files.path(), "ours");
    let client = Some(section(&authority.issue("node", &["127.0.0.1"]), None));
    let mut config =
        config(&files.path().join("data"), TlsConfig { client, ..TlsConfig::default() });
    [config.listen_client, config.listen_peer, config.listen_http] = free_addresses();
    let node = start(&config, &files.path().join("node.toml"));
    let check = |change: fn(&mut NodeConfig), code: i32, saying: &str| {
        let mut config = config.clone();
        let path = files.path().join("checked.toml");
        change(&mut config);
        fs::write(&path, toml::to_string(&config).expect("serialisable")).expect("written");
        let mut command = patient_command(PROGRAM);
        command.env_remove("CHAINFIRE_LOG").args(["serve", "--check", "--config"]).arg(&path);
        let output = command.output().expect("it runs");
        let text = String::from_utf8([output.stdout, output.stderr].concat()).expect("text");
        assert!(output.status.code() == Some(code) && text.contains(saying), "{saying}: {text}");
    };

    check(|_| {}, 0, "the settings are valid");
    check(|it| it.data_dir.set_file_name("new"), 0, "the settings are valid");
    assert!(!files.path().join("new").exists());
    check(|it| it.log = Some("verbose".into()), 2, "invalid log filter");
    check(|it| it.audit.file = Some("/no/such/audit.log".into()), 2, "audit.file");
    check(|it| it.tls.client.as_mut().expect("set").key = "/no/tls.key".into(), 2, "/no/tls.key");
    let missing_key = |it: &mut NodeConfig| {
        it.auth.cluster_key = Some("/no/key.toml".into());
        it.auth.insecure_no_auth = false;
    };
    check(missing_key, 2, "/no/key.toml");
    let missing_command = |it: &mut NodeConfig| {
        it.backup.every_seconds = 60;
        it.backup.directory = Some(it.data_dir.clone());
        it.backup.command = Some("gzip -9".into());
    };
    check(missing_command, 0, "backup.command gzip -9 is not an executable file");
    stop(node);
}

#[test]
fn a_check_refuses_a_path_of_the_wrong_kind() {
    let files = tempfile::tempdir().expect("a directory");
    fs::write(files.path().join("file"), "").expect("written");
    let root = files.path().display();
    for (setting, expected) in [
        (format!("backup.directory = '{root}/file'"), "backup.directory: "),
        (format!("backup.directory = '{root}/file/below'"), "file is not a directory"),
        (format!("backup.archive = 'file://{root}/file/below'"), "backup.archive: "),
        (format!("data_dir = '{root}/file'"), "data_dir: "),
        (format!("audit.file = '{root}/file/audit.log'"), "file is not a directory"),
        (format!("audit.file = '{root}'"), "is not a file"),
        (format!("audit.socket = '{root}/file'"), "is not a socket"),
    ] {
        let path = files.path().join("checked.toml");
        fs::write(&path, &setting).expect("written");
        let mut command = patient_command(PROGRAM);
        command.env_remove("CHAINFIRE_LOG").args(["serve", "--check", "--config"]).arg(&path);
        let output = command.output().expect("it runs");
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.code() == Some(2) && said.contains(expected), "{setting}: {said}");
    }
}

#[test]
fn a_reload_reports_its_changes_and_an_invalid_one_changes_nothing() {
    let files = tempfile::tempdir().expect("a directory");
    let mut config = config(&files.path().join("data"), TlsConfig::default());
    let path = files.path().join("node.toml");
    let mut node = start(&config, &path);
    config.log = Some("info,h2=off".into());
    config.history.keep_s = 77;
    for (audit, saying) in [
        (Some("/no/such/audit.log"), "cannot reload the settings"),
        (None, "applied: log; ignored until a restart: history.keep_s"),
        (None, "applied: none; ignored until a restart: history.keep_s"),
    ] {
        config.audit.file = audit.map(Into::into);
        fs::write(&path, toml::to_string(&config).expect("serialisable")).expect("written");
        node.signal("HUP");
        node.wait_logged(saying);
    }
    stop(node);
}

#[test]
fn sighup_does_not_stop_a_node_without_certificates() {
    let files = tempfile::tempdir().expect("a directory");
    let config = config(&files.path().join("data"), TlsConfig::default());
    let mut node = start(&config, &files.path().join("node.toml"));
    node.signal("HUP");
    node.wait_logged("reloaded the settings; applied: none");
    stop(node);
}

#[test]
fn a_repairing_node_tells_only_clients_with_a_certificate() {
    let files = tempfile::tempdir().expect("a directory");
    let authority = Authority::new(files.path(), "ours");
    let client = Some(section(&authority.issue("node", &["127.0.0.1"]), Some(&authority.ca)));
    let [address, peer_a, peer_b] = free_addresses();
    let member = |name: &str, peer| {
        let tls = TlsConfig { client: client.clone(), ..TlsConfig::default() };
        let mut config = config(&files.path().join(name), tls);
        config.name = name.to_owned();
        config.listen_peer = peer;
        config.initial_cluster = Some(format!("a={peer_a},b={peer_b}").parse().expect("valid"));
        config.auth.insecure_no_auth = true;
        config
    };
    let a = NodeConfig { listen_client: address, ..member("a", peer_a) };
    let b = member("b", peer_b);
    let run = |config: &NodeConfig, file: &str| launch(config, &files.path().join(file));
    let identity = authority.issue("client", &["client"]);
    let text = |path: &Path| path.to_str().expect("text").to_owned();
    let ca = text(&authority.ca);
    let cert = text(&identity.certificate);
    let key = text(&identity.key);
    let tls = ["--tls-ca", &ca, "--tls-cert", &cert, "--tls-key", &key];
    let chainfire = |tls: &[&str], command: &str| {
        let output = patient_command(PROGRAM)
            .args(["--endpoints", &address.to_string(), "--credentials", "none"])
            .args(tls)
            .arg(command)
            .output();
        let output = output.expect("it runs");
        let text = String::from_utf8([output.stdout, output.stderr].concat()).expect("text");
        (output.status.success(), text)
    };

    let nodes = [run(&a, "a.toml"), run(&b, "b.toml")];
    for node in &nodes {
        node.wait_ready();
    }
    nodes.into_iter().for_each(stop);
    fs::write(a.data_dir.join("state/CURRENT"), "7 00000000\n").expect("writable");
    let mut repairing = run(&a, "a-again.toml");
    repairing.wait_logged("repairing the state");

    let (is_ok, status) = chainfire(&tls, "status");
    let is_row = |line: &str| line.split_whitespace().eq([&address.to_string(), "repairing"]);
    assert!(!is_ok && status.lines().any(is_row), "{status}");
    let (is_ok, findings) = chainfire(&tls, "doctor");
    let findings = Vec::from_iter(findings.split_whitespace()).join(" ");
    let found = format!("the node at {address} is untrusted, and is repairing its state");
    assert!(!is_ok && findings.contains(&found) && !findings.contains("--endpoints"), "{findings}");
    for (tls, saying) in [(&tls[..2], "certificate"), (&[], "TLS")] {
        let (is_ok, status) = chainfire(tls, "status");
        assert!(!is_ok && status.contains(saying) && !status.contains("repairing"), "{status}");
    }

    let healthy = run(&b, "b-again.toml");
    repairing.wait_ready();
    let (is_ok, status) = chainfire(&tls, "status");
    assert!(is_ok && !status.contains("repairing"), "{status}");
    [repairing, healthy].into_iter().for_each(stop);
}
