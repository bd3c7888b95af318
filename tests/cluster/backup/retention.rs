//! Retention of scheduled backups.
//!
//! The interval is an hour, so a node takes a backup only when it starts and finds no recent one of
//! its own store.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use chainfire::wait::eventually;

use crate::cluster::harness::{Cluster, chainfire};

const OLD: &str = "n1-20200101T000000Z";

/// A cluster whose first node keeps one backup.
struct BackupFixture {
    cluster: Cluster,
    directory: PathBuf,
}

impl BackupFixture {
    async fn start(members: usize, settings: &str) -> Self {
        let mut cluster = Cluster::new(members);
        let directory = cluster.directory().join("backups");
        fs::create_dir(&directory).expect("created");
        let config = format!("[backup]\nkeep = 1\ndirectory = {directory:?}\n{settings}");
        cluster.nodes[0].set_config(&config);
        cluster.start_all();
        cluster.nodes[0].wait_logged("a backup was taken").await;
        Self { cluster, directory }
    }

    fn names(&self) -> Vec<String> {
        let entries = fs::read_dir(&self.directory).expect("listed");
        let name = |entry: fs::DirEntry| entry.file_name().into_string().expect("valid UTF-8");
        let mut names: Vec<_> = entries.flatten().map(name).collect();
        names.sort();
        names
    }

    /// Gives the last file another date, and returns its new name.
    fn rename_last(&self, stem: &str) -> String {
        let last = self.names().pop().expect("a backup");
        let name = format!("{stem}.{}", last.rsplit('.').next().expect("an extension"));
        fs::rename(self.directory.join(last), self.directory.join(&name)).expect("renamed");
        name
    }

    async fn restart_and_back_up(&mut self) {
        self.cluster.nodes[0].restart();
        self.cluster.nodes[0].wait_logged("a backup was taken").await;
    }

    fn doctor(&self) -> String {
        let output = chainfire(&["--endpoints", &self.cluster.endpoints(), "-o", "json", "doctor"]);
        let all: Vec<serde_json::Value> = serde_json::from_slice(&output.stdout).expect("JSON");
        let warnings = all.iter().filter(|it| it["check"] == "backup" && it["level"] == "warning");
        warnings.map(|it| it["found"].to_string()).collect()
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow; run with cargo test -- --ignored"]
async fn a_store_that_was_bootstrapped_again_keeps_the_backups_of_the_lost_one() {
    let mut fixture = BackupFixture::start(3, "").await;
    let good = fixture.names().pop().expect("a backup");
    let bytes = fs::read(fixture.directory.join(&good)).expect("read");
    let cut = "n1-20190101T000000Z.snap";
    fs::write(fixture.directory.join(cut), &bytes[..bytes.len() / 2]).expect("written");
    for node in &mut fixture.cluster.nodes {
        node.kill();
        fs::remove_dir_all(&node.data_dir).expect("removed");
    }
    let first = &mut fixture.cluster.nodes[0];
    first.start();
    assert_eq!(first.wait_exit().code(), Some(1), "it bootstraps beside its backups");
    assert!(first.log().contains(&format!("{good}; if another member")), "{}", first.log());
    // The disk of the backups is mounted only after the bootstrap.
    let unmounted = fixture.directory.with_extension("unmounted");
    fs::rename(&fixture.directory, &unmounted).expect("renamed");
    fixture.cluster.start_all();
    fs::rename(&unmounted, &fixture.directory).expect("renamed");
    fixture.restart_and_back_up().await;

    // The new store's own backups expire, also once its log is longer than the lost one's.
    for _ in 0..20 {
        fixture.cluster.client().put("k", "").await.expect("put");
    }
    fs::remove_file(fixture.cluster.nodes[0].data_dir.join("BACKUPS")).expect("removed");
    let own = fixture.rename_last(OLD);
    fixture.restart_and_back_up().await;
    let names = fixture.names();
    assert!(names.len() == 3 && names[0] == cut && !names.contains(&own), "{names:?}");
    assert_eq!(fs::read(fixture.directory.join(&good)).expect("kept"), bytes);
    fixture.cluster.nodes[0].wait_logged(&format!("descend from: {cut}, {good};")).await;
    eventually("doctor reports the backup", async || {
        fixture.doctor().contains(&good).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow; run with cargo test -- --ignored"]
async fn sealed_backups_expire_after_the_members_data_directory_was_replaced() {
    let mut fixture = BackupFixture::start(3, "seal = true").await;
    fixture.cluster.nodes[0].kill();
    let old = fixture.rename_last(OLD);
    fs::remove_dir_all(&fixture.cluster.nodes[0].data_dir).expect("removed");
    // With both `--initial-cluster` and `--join`, the node replaces its former member.
    let endpoints = fixture.cluster.endpoints();
    fixture.cluster.nodes[0].set_join(&endpoints);
    fixture.restart_and_back_up().await;
    let names = fixture.names();
    assert!(names.len() == 1 && names[0] != old, "{names:?}");
    assert_eq!(fixture.doctor(), "");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_dated_in_the_future_neither_counts_nor_outlasts_a_newer_one() {
    let mut fixture = BackupFixture::start(1, "").await;
    let postdated = fixture.rename_last("n1-29990101T000000Z");
    fixture.restart_and_back_up().await;
    let names = fixture.names();
    assert!(names.len() == 1 && names[0] != postdated, "{names:?}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow; run with cargo test -- --ignored"]
async fn a_store_restored_from_an_older_image_keeps_the_backups_of_its_lost_writes() {
    let mut fixture = BackupFixture::start(1, "").await;
    let data_dir = fixture.cluster.nodes[0].data_dir.clone();
    let image = fixture.cluster.directory().join("image");
    fixture.cluster.nodes[0].terminate();
    assert!(Command::new("cp").arg("-a").args([&data_dir, &image]).status().expect("cp").success());
    let write = async |fixture: &BackupFixture, count| {
        let client = fixture.cluster.client();
        for _ in 0..count {
            client.put("k", "").await.expect("put");
        }
    };
    fixture.cluster.nodes[0].restart();
    write(&fixture, 20).await;
    fixture.rename_last(OLD);
    fixture.restart_and_back_up().await;
    fixture.cluster.nodes[0].kill();
    let later = fixture.rename_last(OLD);

    fs::remove_dir_all(&data_dir).expect("removed");
    fs::rename(&image, &data_dir).expect("restored");
    fixture.restart_and_back_up().await;
    write(&fixture, 40).await;
    fixture.rename_last("n1-20210101T000000Z");
    fixture.restart_and_back_up().await;
    let names = fixture.names();
    assert!(names.len() == 2 && names[0] == later, "{names:?}");
}
