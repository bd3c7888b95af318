//! Opening and reopening an environment.

use heed::types::Str;
use heed::{CommitOrAbort, Database};

use super::*;

fn options(durability: Durability) -> EnvironmentOptions {
    EnvironmentOptions {
        map_bytes: 1,
        readers_max: 8,
        databases_max: 1,
        durability,
        read_ahead: false,
    }
}

fn table(environment: &Environment) -> Database<'static, Str, Str> {
    let txn = environment.write().unwrap();
    environment
        .heed()
        .create_databases_and_commit(txn, |opener, txn| {
            let table = opener.create_database(txn, Some("t"))?;
            Ok::<_, heed::Error>(CommitOrAbort::<_, ()>::Commit(table))
        })
        .unwrap()
        .unwrap_commit()
}

#[test]
fn commits_survive_a_reopen() {
    for durability in [Durability::EveryCommit, Durability::OnDemand] {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("env");
        let environment = Environment::open(&path, &options(durability)).unwrap();
        let written = table(&environment);
        let mut txn = environment.write().unwrap();
        written.put(&mut txn, "key", "value").unwrap();
        txn.commit().unwrap();
        environment.sync().unwrap();
        assert_eq!(environment.map_bytes(), MAP_GRANULARITY_BYTES);
        assert!(environment.file_bytes().unwrap() > 0);
        drop(environment);

        let environment = Environment::open(&path, &options(durability)).unwrap();
        let read = table(&environment);
        let txn = environment.read().unwrap();
        assert_eq!(read.get(&txn, "key").unwrap(), Some("value"));
    }
}

#[test]
fn a_second_open_in_this_process_is_an_error() {
    let directory = tempfile::tempdir().unwrap();
    let options = options(Durability::EveryCommit);
    let _first = Environment::open(directory.path(), &options).unwrap();
    let message = Environment::open(directory.path(), &options).unwrap_err().to_string();
    assert!(message.contains("already open in this program"), "{message}");
}

#[test]
fn records_and_free_lists_that_shrank_in_their_transaction_are_valid() {
    // Freeing about this many pages makes LMDB reserve one more for its free list than it then
    // needs.
    for pages in 1_010..1_024 {
        let directory = tempfile::tempdir().unwrap();
        let options = EnvironmentOptions { map_bytes: 64 << 20, ..options(Durability::OnDemand) };
        let environment = Environment::open(directory.path(), &options).unwrap();
        let table = table(&environment);
        for lengths in [&[pages * 4_096][..], &[1], &[1], &[1], &[1], &[20_000, 5_000]] {
            let mut txn = environment.write().unwrap();
            for length in lengths {
                table.put(&mut txn, "key", &"v".repeat(*length)).unwrap();
            }
            environment.commit(txn).unwrap();
            environment.read_pages(|file| file.verify(&mut |_, _, _| Ok(()))).unwrap();
            let mut cursor = PageCursor::default();
            while environment.check_pages(&mut cursor, 1).unwrap().is_some() {}
        }
    }
}

#[test]
fn the_kernel_and_ulimit_both_limit_the_address_space() {
    let x86_64 = 0x7ffd_0000_0000;
    let small_arm64 = 0x7f_d000_0000;
    let macos = 0x1_6f00_0000;
    assert_eq!(address_space_bytes(None, x86_64) >> 40, 127);
    assert_eq!(address_space_bytes(None, small_arm64), 512 << 30);
    assert_eq!(address_space_bytes(None, macos), 512 << 30);
    assert_eq!(address_space_bytes(Some(8 << 30), x86_64), 8 << 30);
}

#[test]
#[cfg(target_os = "linux")]
fn the_last_reader_of_a_removed_database_does_not_wait_for_its_blocks_to_be_freed() {
    let runtime =
        tokio::runtime::Builder::new_current_thread().max_blocking_threads(1).build().unwrap();
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().canonicalize().unwrap().join("env");
    let is_open = || {
        let descriptors = fs::read_dir("/proc/self/fd").unwrap().flatten();
        descriptors.flat_map(|it| fs::read_link(it.path())).any(|file| file.starts_with(&path))
    };
    let entered = runtime.enter();
    let environment = Environment::open(&path, &options(Durability::EveryCommit)).unwrap();
    let (release, released) = std::sync::mpsc::channel::<()>();
    drop(crate::runtime::start_blocking(move || released.recv()));
    // The state's own threads are outside the runtime.
    drop(entered);

    fs::remove_dir_all(&path).unwrap();
    drop(environment);
    assert!(is_open(), "the file waits for the blocking thread");
    drop(release);
    runtime.block_on(crate::runtime::blocking(|| ()));
    assert!(!is_open());
}
