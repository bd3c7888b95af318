//! Snapshots in etcd's format, and mismatched files and keys. `tests/etcd/leaving` restores such
//! snapshots into etcd itself.

use std::fs;
use std::path::Path;

use serde_json::Value;

use super::{refused, run_ok, text};
use crate::cluster::harness::{Cluster, chainfire, cluster_key_file, dump, root_credentials};
use crate::support::launch::{PROGRAM, patient_command};

/// Returns a node with a few keys, and an empty directory for files.
async fn filled() -> (Cluster, tempfile::TempDir) {
    let cluster = Cluster::start(1);
    let client = cluster.client();
    for number in 0..40 {
        client.put(format!("key/{}", number % 30), vec![b'v'; 9_000]).await.expect("put");
    }
    client.delete("key/0").await.expect("deleted");
    (cluster, tempfile::tempdir().expect("a directory"))
}

fn names(directory: &Path) -> Vec<String> {
    let entries = fs::read_dir(directory).expect("it exists");
    let name = |entry: fs::DirEntry| entry.file_name().into_string().expect("valid UTF-8");
    entries.map(|entry| name(entry.expect("it exists"))).collect()
}

#[tokio::test]
async fn a_snapshot_in_etcds_format_lists_what_etcd_lacks_and_restores_here_completely() {
    let (cluster, directory) = filled().await;
    let file = directory.path().join("for-etcd.db");
    let endpoints = cluster.endpoints();
    let save = ["--endpoints", &endpoints, "snapshot", "save", text(&file), "--format", "etcd"];
    let locked_out = chainfire(&save);
    assert_eq!(locked_out.status.code(), Some(2));
    assert!(String::from_utf8_lossy(&locked_out.stderr).contains("--root-password-file"));
    assert_eq!(names(directory.path()), [""; 0]);

    let key = ["-o", "json", "--cluster-key", text(cluster_key_file())];
    let report: Value = serde_json::from_str(&run_ok(&[&save[..], &key].concat())).expect("JSON");
    let id = root_credentials().access_key_id;
    assert_eq!((&report["keys"], &report["revision"]), (&29.into(), &42.into()));
    assert_eq!(report["auth_enabled"], true);
    assert_eq!(report["administrator_access_key"], id);
    assert_eq!(report["omitted"]["access_keys"][&id], "root");
    assert_eq!(names(directory.path()), ["for-etcd.db"]);

    assert!(run_ok(&["snapshot", "rehearse", text(directory.path())]).contains("restored    yes"));
    let mut restored = Cluster::new(1);
    let node = &mut restored.nodes[0];
    let restore = ["snapshot", "restore", text(&file), "--data-dir", text(&node.data_dir)];
    run_ok(&[&restore[..], &["--name", &node.name, "--new-cluster", "--keep-revisions"]].concat());
    node.clear_initial_cluster();
    restored.start_all();
    let old = cluster.client();
    let new = restored.client();
    assert!(dump(&new).await.expect("read") == dump(&old).await.expect("read"));
    assert!(new.get("key/0").revision(2).await.expect("the history is retained").is_some());
}

#[tokio::test]
async fn a_wrong_cluster_key_and_a_full_disk_leave_nothing_behind() {
    let (cluster, directory) = filled().await;
    let file = cluster.directory().join("backup");
    let other = cluster.directory().join("other");
    run_ok(&["--endpoints", &cluster.endpoints(), "snapshot", "save", text(&file)]);
    run_ok(&["keygen", "--out", text(&other)]);
    let wrong = other.join("cluster-key.toml");
    let output = directory.path().join("output");
    let restore = ["snapshot", "restore", text(&file), "--data-dir", text(&output)];
    let convert = ["snapshot", "convert", text(&file), text(&output)];
    for command in [&restore[..], &convert] {
        let line = refused(&[command, &["--cluster-key", text(&wrong)]].concat());
        assert!(line.contains("--cluster-key decrypts none of its secrets"), "{line}");
        assert_eq!(names(directory.path()), [""; 0]);

        let command = [command, &["--cluster-key", text(cluster_key_file())]].concat();
        let limited = ["-c", r#"trap "" XFSZ; ulimit -f 128; exec "$0" "$@""#, PROGRAM];
        let full = patient_command("sh").args(limited).args(&command).output().expect("a shell");
        let errors = String::from_utf8_lossy(&full.stderr);
        assert_eq!(full.status.code(), Some(1), "{errors}");
        assert!(errors.contains(text(&output)), "{errors}");
        assert_eq!(names(directory.path()), [""; 0]);
    }
    run_ok(&restore);
}

#[test]
fn a_snapshot_of_etcd_is_refused_with_the_command_that_imports_it() {
    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/etcd.snapshot");
    let directory = tempfile::tempdir().expect("a directory");
    let output = directory.path().join("output");
    for command in [&["status"][..], &["rehearse"], &["restore", "--data-dir", text(&output)]] {
        let line = refused(&[&["snapshot"], command, &[file]].concat());
        assert!(line.contains("run: chainfire import --from-etcd-snapshot "), "{line}");
        assert!(line.contains("'etcdutl snapshot restore'"), "{line}");
    }
    assert!(!output.exists());
    fs::write(&output, &fs::read(file).expect("it exists")[..20_000]).expect("written");
    assert!(refused(&["snapshot", "status", text(&output)]).contains("truncated"));
}
