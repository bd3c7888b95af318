//! Which scheduled backups count and expire.
//!
//! The interval is an hour, so a node takes a backup only at a start that finds none which counts.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use chainfire::wait::eventually;

use crate::cluster::harness::{Cluster, chainfire};

const OLD: &str = "n1-20200101T000000Z";

/// A cluster whose first node keeps one backup.
struct Site {
    cluster: Cluster,
    directory: PathBuf,
}

impl Site {
    async fn start(members: usize, settings: &str) -> Self {
        let mut cluster = Cluster::new(members);
        let directory = cluster.directory().join("backups");
        fs::create_dir(&directory).expect("made");
        let config = format!("[backup]\nkeep = 1\ndirectory = {directory:?}\n{settings}");
        cluster.nodes[0].set_config(&config);
        cluster.start_all();
        cluster.nodes[0].wait_logged("a backup was taken").await;
        Self { cluster, directory }
    }

    fn names(&self) -> Vec<String> {
        let entries = fs::read_dir(&self.directory).expect("listed");
        let name = |entry: fs::DirEntry| entry.file_name().into_string().expect("text");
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
async fn a_store_that_was_bootstrapped_again_keeps_the_backups_of_the_lost_one() {
    let mut site = Site::start(3, "").await;
    let good = site.names().pop().expect("a backup");
    let bytes = fs::read(site.directory.join(&good)).expect("read");
    let cut = "n1-20190101T000000Z.snap";
    fs::write(site.directory.join(cut), &bytes[..bytes.len() / 2]).expect("written");
    for node in &mut site.cluster.nodes {
        node.kill();
        fs::remove_dir_all(&node.data_dir).expect("removed");
    }
    site.cluster.start_all();
    site.cluster.nodes[0].wait_logged("a backup was taken").await;

    // The new store's own backups expire, also once its log is longer than the lost one's.
    for _ in 0..20 {
        site.cluster.client().put("k", "").await.expect("put");
    }
    fs::remove_file(site.cluster.nodes[0].data_dir.join("BACKUPS")).expect("removed");
    let own = site.rename_last(OLD);
    site.restart_and_back_up().await;
    let names = site.names();
    assert!(names.len() == 3 && names[0] == cut && !names.contains(&own), "{names:?}");
    assert_eq!(fs::read(site.directory.join(&good)).expect("kept"), bytes);
    site.cluster.nodes[0].wait_logged(&format!("descend from: {cut}, {good};")).await;
    eventually("doctor names it", async || site.doctor().contains(&good).then_some(())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn sealed_backups_expire_after_the_members_data_directory_was_replaced() {
    let mut site = Site::start(3, "seal = true").await;
    site.cluster.nodes[0].kill();
    let old = site.rename_last(OLD);
    fs::remove_dir_all(&site.cluster.nodes[0].data_dir).expect("removed");
    // With both lists it replaces the member that it was.
    let endpoints = site.cluster.endpoints();
    site.cluster.nodes[0].set_join(&endpoints);
    site.restart_and_back_up().await;
    let names = site.names();
    assert!(names.len() == 1 && names[0] != old, "{names:?}");
    assert_eq!(site.doctor(), "");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_dated_in_the_future_neither_counts_nor_outlasts_a_newer_one() {
    let mut site = Site::start(1, "").await;
    let postdated = site.rename_last("n1-29990101T000000Z");
    site.restart_and_back_up().await;
    let names = site.names();
    assert!(names.len() == 1 && names[0] != postdated, "{names:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_that_was_set_back_keeps_the_backups_of_its_lost_writes() {
    let mut site = Site::start(1, "").await;
    let (data_dir, image) =
        (site.cluster.nodes[0].data_dir.clone(), site.cluster.directory().join("image"));
    site.cluster.nodes[0].terminate();
    assert!(Command::new("cp").arg("-a").args([&data_dir, &image]).status().expect("cp").success());
    let write = async |site: &Site, count| {
        let client = site.cluster.client();
        for _ in 0..count {
            client.put("k", "").await.expect("put");
        }
    };
    site.cluster.nodes[0].restart();
    write(&site, 20).await;
    site.rename_last(OLD);
    site.restart_and_back_up().await;
    site.cluster.nodes[0].kill();
    let later = site.rename_last(OLD);

    fs::remove_dir_all(&data_dir).expect("removed");
    fs::rename(&image, &data_dir).expect("set back");
    site.restart_and_back_up().await;
    write(&site, 40).await;
    site.rename_last("n1-20210101T000000Z");
    site.restart_and_back_up().await;
    let names = site.names();
    assert!(names.len() == 2 && names[0] == later, "{names:?}");
}
