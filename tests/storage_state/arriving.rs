//! Snapshot files that are read while they arrive.

#![expect(clippy::disallowed_methods, reason = "tests start their own tasks")]

use std::io::Write;
use std::time::Duration;

use chainfire::storage::snapshot::arrival;
use chainfire::storage::{SnapshotFile, StateStore};
use chainfire::types::{KeyRange, Operation};
use tempfile::TempDir;

use crate::shared_support::requests::put_request;
use crate::support::{build_snapshot, execute, install_snapshot, open, pairs, unhurried};

const LONG: Duration = Duration::from_secs(60);

/// A state, its snapshot, and a directory with a store to which it comes.
struct Scene {
    _from: TempDir,
    to: TempDir,
    sender: StateStore,
    file: SnapshotFile,
    receiver: StateStore,
}

async fn scene() -> Scene {
    let (from, to) = (TempDir::new().unwrap(), TempDir::new().unwrap());
    let (sender, _watch) = open(from.path(), unhurried()).unwrap();
    for number in 0..2_000 {
        execute(
            &sender,
            Operation::Put(put_request(format!("key/{number:04}"), number.to_string())),
        )
        .await;
    }
    let file = build_snapshot(&sender).await.unwrap();
    let (receiver, _watch) = open(to.path(), unhurried()).unwrap();
    Scene { _from: from, to, sender, file, receiver }
}

impl Scene {
    /// Has the receiver build the state while `bytes` arrive in pieces. When these are not all, nothing
    /// comes after them.
    async fn build(&self, bytes: &[u8]) -> Result<(), String> {
        self.build_as(bytes, self.file.digest()).await
    }

    /// The same for a file that is to have this digest.
    async fn build_as(&self, bytes: &[u8], digest: [u8; 32]) -> Result<(), String> {
        let path = self.to.path().canonicalize().unwrap().join("incoming/part");
        let mut part = std::fs::File::create(&path).unwrap();
        let (arrival, arrived) = arrival(LONG);
        let size_bytes = self.file.size_bytes();
        let receiver = self.receiver.clone();
        let building = tokio::spawn(async move {
            let opened = tokio::task::spawn_blocking(move || {
                SnapshotFile::open_arriving(&path, size_bytes, digest, arrived)
            });
            let file = opened.await.unwrap().map_err(|error| error.to_string())?;
            receiver.prepare_install(file).await.map_err(|error| error.to_string())
        });
        let mut there = 0;
        for piece in bytes.chunks(1_000) {
            part.write_all(piece).unwrap();
            there += piece.len() as u64;
            arrival.reached(there);
            tokio::task::yield_now().await;
        }
        let whole = (there == size_bytes).then_some(arrival);
        let built = building.await.unwrap();
        drop(whole);
        built
    }

    fn next_state_exists(&self) -> bool {
        self.to.path().join("state/2").exists()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_state_that_was_built_while_its_snapshot_arrived_is_installed() {
    let scene = scene().await;
    let bytes = std::fs::read(scene.file.path()).unwrap();
    scene.build(&bytes).await.unwrap();
    assert!(scene.next_state_exists());
    let part = scene.to.path().canonicalize().unwrap().join("incoming/part");
    install_snapshot(&scene.receiver, SnapshotFile::open(&part).unwrap()).await.unwrap();
    let everything = |store: &StateStore| pairs(&store.view().unwrap(), &KeyRange::all(), 2_001);
    assert!(everything(&scene.receiver) == everything(&scene.sender));
}

#[tokio::test(flavor = "multi_thread")]
async fn of_a_snapshot_that_stops_arriving_or_is_damaged_nothing_is_built() {
    let scene = scene().await;
    let mut bytes = std::fs::read(scene.file.path()).unwrap();
    for there in [10, bytes.len() / 2, bytes.len() - 1] {
        let stopped = scene.build(&bytes[..there]).await.unwrap_err();
        assert!(stopped.contains("the rest of the file will not come"), "{there}: {stopped}");
        assert!(!scene.next_state_exists());
    }
    let last = bytes.len() - 1;
    bytes[last] ^= 1;
    let damaged = scene.build(&bytes).await.unwrap_err();
    assert!(damaged.contains("digest"), "{damaged}");
    assert!(!scene.next_state_exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn of_a_snapshot_that_is_not_the_offered_one_nothing_is_built() {
    let scene = scene().await;
    let bytes = std::fs::read(scene.file.path()).unwrap();
    let other = scene.build_as(&bytes, [7; 32]).await.unwrap_err();
    assert!(other.contains("digest"), "{other}");
    assert!(!scene.next_state_exists());
}

/// The file is there, and whoever received it has begun with another one.
#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_that_was_given_up_does_not_replace_what_was_built() {
    let scene = scene().await;
    let bytes = std::fs::read(scene.file.path()).unwrap();
    scene.build(&bytes).await.unwrap();
    let (arrival, arrived) = arrival(LONG);
    arrival.reached(scene.file.size_bytes());
    let (path, size_bytes) = (scene.file.path(), scene.file.size_bytes());
    let late = SnapshotFile::open_arriving(path, size_bytes, [7; 32], arrived).unwrap();
    drop(arrival);
    let refused = scene.receiver.prepare_install(late).await.unwrap_err();
    assert!(refused.to_string().contains("will not come"), "{refused}");
    assert!(scene.next_state_exists());
}

/// A transfer that was replaced may still be about to build when the next one is installed.
#[tokio::test(flavor = "multi_thread")]
async fn a_late_build_does_not_touch_the_state_that_is_being_installed() {
    let Scene { _from, to, sender, file: replaced, receiver } = scene().await;
    execute(&sender, Operation::Put(put_request("last", "value"))).await;
    let file = build_snapshot(&sender).await.unwrap();
    let everything = |store: &StateStore| pairs(&store.view().unwrap(), &KeyRange::all(), 2_002);
    for _ in 0..20 {
        let late = tokio::spawn({
            let (receiver, replaced) = (receiver.clone(), replaced.clone());
            async move { receiver.prepare_install(replaced).await }
        });
        receiver.prepare_install(file.clone()).await.unwrap();
        install_snapshot(&receiver, file.clone()).await.unwrap();
        late.await.unwrap().unwrap();
        receiver.discard_prepared(replaced.digest()).await;
        assert!(everything(&receiver) == everything(&sender));
    }
    drop(receiver);
    let (receiver, _watch) = open(to.path(), unhurried()).unwrap();
    assert!(everything(&receiver) == everything(&sender));
}
