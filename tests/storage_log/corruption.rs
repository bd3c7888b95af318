//! Log format 2 with corrupt files, a full map or a newer format. Each gives a clear error, and no
//! acknowledged entry is lost silently.

use std::path::{Path, PathBuf};
use std::time::Duration;

use chainfire::storage::{LogOptions, StorageError};
use openraft::storage::{RaftLogReader, RaftLogStorage};

use crate::storage_log::support::{DATABASE, append, entries, entry, indexes, log_id, open, read};
use crate::support::lmdb::lose_newest_meta_page;

fn database(directory: &Path) -> PathBuf {
    directory.join("log").join("data.mdb")
}

/// Flips one bit at `offset` in every occurrence of `pattern` in the database.
fn flip(directory: &Path, pattern: &[u8], offset: usize) {
    let path = database(directory);
    let mut bytes = std::fs::read(&path).unwrap();
    let offsets: Vec<usize> = bytes
        .windows(pattern.len())
        .enumerate()
        .filter(|(_, window)| *window == pattern)
        .map(|(at, _)| at)
        .collect();
    assert!(!offsets.is_empty(), "the pattern is in the file");
    for at in offsets {
        bytes[at + offset] ^= 0x10;
    }
    std::fs::write(&path, bytes).unwrap();
}

#[tokio::test]
async fn a_flipped_bit_in_an_entry_is_reported_with_its_index() {
    let directory = tempfile::tempdir().unwrap();
    let (log, _watch) = open(directory.path(), DATABASE).unwrap();
    append(&log, entries(7, 0..50)).await.unwrap();
    drop(log);
    let (log, _watch) = open(directory.path(), DATABASE).unwrap();
    assert!(!log.reader().verify_all(&|_| false).unwrap(), "the scrub stops when cancelled");
    assert!(log.reader().verify_all(&|_| true).unwrap(), "the log is intact");
    drop(log);
    let payload = [7u64.to_be_bytes(), 31u64.to_be_bytes()].concat();
    flip(directory.path(), &payload, 3);

    let (log, watch) = open(directory.path(), DATABASE).unwrap();
    assert_eq!(indexes(&read(&log, 0..31).await.unwrap()), (0..31).collect::<Vec<_>>());
    assert_eq!(indexes(&read(&log, 32..50).await.unwrap()), (32..50).collect::<Vec<_>>());
    assert!(watch.current().is_none());
    let message = log.reader().verify_all(&|_| true).unwrap_err().to_string();
    assert!(message.starts_with("log entry 31 in "), "{message}");
    let message = read(&log, 20..40).await.unwrap_err().to_string();
    assert!(message.starts_with("log entry 31 in "), "{message}");
    assert!(message.contains("is corrupt: its checksum is"), "{message}");
    assert_eq!(watch.current().unwrap().to_string(), message, "the error is reported as fatal");
}

#[tokio::test]
async fn the_scrub_finds_a_damaged_page_whose_entries_are_intact() {
    let directory = tempfile::tempdir().unwrap();
    let (log, _watch) = open(directory.path(), DATABASE).unwrap();
    append(&log, entries(7, 0..500)).await.unwrap();
    drop(log);
    let payload = [7u64.to_be_bytes(), 250u64.to_be_bytes()].concat();
    let mut bytes = std::fs::read(database(directory.path())).unwrap();
    for page in bytes.chunks_mut(4_096) {
        // LMDB would later free the page with this wrong number.
        page[0] ^= u8::from(page.windows(payload.len()).any(|window| window == payload));
    }
    std::fs::write(database(directory.path()), bytes).unwrap();

    let (log, watch) = open(directory.path(), DATABASE).unwrap();
    assert_eq!(read(&log, 0..500).await.unwrap().len(), 500);
    let message = log.reader().verify_all(&|_| true).unwrap_err().to_string();
    assert!(message.contains("it has another page's number"), "{message}");
    assert_eq!(watch.current().unwrap().to_string(), message, "the error is reported as fatal");
}

#[tokio::test]
async fn a_flipped_bit_in_the_last_entry_is_reported_on_open() {
    let directory = tempfile::tempdir().unwrap();
    let (log, _watch) = open(directory.path(), DATABASE).unwrap();
    append(&log, entries(7, 0..50)).await.unwrap();
    drop(log);
    flip(directory.path(), &[7u64.to_be_bytes(), 49u64.to_be_bytes()].concat(), 15);
    let message = open(directory.path(), DATABASE).unwrap_err().to_string();
    assert!(message.starts_with("log entry 49 in "), "{message}");
}

/// Corrupts each copy of the vote alone, and then both.
#[tokio::test]
async fn one_corrupt_copy_of_the_vote_is_repaired_and_two_are_an_error() {
    let directory = tempfile::tempdir().unwrap();
    let (mut log, _watch) = open(directory.path(), DATABASE).unwrap();
    let vote = chainfire::consensus::RaftVote::new_committed(0x1234_5678_9ABC, 0x77);
    log.save_vote(&vote).await.unwrap();
    drop(log);
    let copies = ["vote.0", "vote.1"].map(|name| directory.path().join("log").join(name));
    let damage = |path: &PathBuf| {
        let mut bytes = std::fs::read(path).unwrap();
        bytes[20] ^= 0x10;
        std::fs::write(path, bytes).unwrap();
    };
    for copy in &copies {
        damage(copy);
        let (log, _watch) = open(directory.path(), DATABASE).unwrap();
        assert_eq!(log.reader().read_vote().await.unwrap(), Some(vote));
    }
    copies.iter().for_each(damage);
    let message = open(directory.path(), DATABASE).unwrap_err().to_string();
    assert!(message.starts_with("the vote in "), "{message}");
    assert!(message.contains("neither vote.0 nor vote.1 is intact"), "{message}");
}

/// Flips a bit in block `block` of a segment of the journal.
fn flip_in_journal(directory: &Path, segment: usize, block: usize) {
    let path = directory.join("log").join(format!("journal.{segment}"));
    let mut bytes = std::fs::read(&path).unwrap();
    bytes[block * 4096 + 200] ^= 0x10;
    std::fs::write(&path, bytes).unwrap();
}

#[tokio::test]
async fn corruption_that_a_read_found_is_reported_at_the_next_start() {
    let directory = tempfile::tempdir().unwrap();
    let (log, _watch) = open(directory.path(), DATABASE).unwrap();
    append(&log, entries(7, 0..50)).await.unwrap();
    drop(log);
    flip(directory.path(), &[7u64.to_be_bytes(), 31u64.to_be_bytes()].concat(), 3);
    let (log, _watch) = open(directory.path(), DATABASE).unwrap();
    read(&log, 20..40).await.unwrap_err();
    drop(log);
    let message = open(directory.path(), DATABASE).unwrap_err().to_string();
    assert!(message.starts_with("the log in "), "{message}");
    assert!(message.contains("log entry 31 in "), "{message}");
}

/// Options under which a checkpoint happens only when something waits for it.
const RARE_CHECKPOINTS: LogOptions = LogOptions {
    checkpoint_bytes: usize::MAX,
    checkpoint_when_idle_for: Duration::from_secs(3600),
    ..DATABASE
};

/// Returns a crash image in which the journal holds three appends that the tables lack.
async fn crashed() -> tempfile::TempDir {
    let directory = tempfile::tempdir().unwrap();
    let (log, _watch) = open(directory.path(), RARE_CHECKPOINTS).unwrap();
    for batch in [0..5, 5..10, 10..15] {
        append(&log, entries(7, batch)).await.unwrap();
    }
    let crashed = tempfile::tempdir().unwrap();
    copy(directory.path(), crashed.path());
    crashed
}

/// Reopens a crash image of `directory` without its newest meta page. Returns the number of entries,
/// and the last lost one if a loss is reported.
async fn without_the_newest_meta_page(directory: &Path) -> (u64, Option<Option<u64>>) {
    let crashed = tempfile::tempdir().unwrap();
    copy(directory, crashed.path());
    lose_newest_meta_page(&database(crashed.path()));
    let (log, _watch) = open(crashed.path(), DATABASE).unwrap();
    let entries = read(&log, 0..999).await.unwrap().len() as u64;
    (entries, log.lost().map(|lost| lost.last.map(|last| last.index)))
}

#[tokio::test]
async fn journaled_writes_survive_the_loss_of_the_newest_meta_page_after_any_start_or_stop() {
    let directory = tempfile::tempdir().unwrap();
    for run in 0..2 {
        let (mut log, _watch) = open(directory.path(), RARE_CHECKPOINTS).unwrap();
        let first = run * 5;
        assert_eq!(without_the_newest_meta_page(directory.path()).await, (first, None));
        append(&log, entries(7, first..first + 9)).await.unwrap();
        assert_eq!(without_the_newest_meta_page(directory.path()).await, (first + 9, None));
        log.truncate_after(Some(log_id(7, first + 4))).await.unwrap();
        assert_eq!(without_the_newest_meta_page(directory.path()).await, (first + 5, None));
        drop(log);
        assert_eq!(without_the_newest_meta_page(directory.path()).await, (first + 5, None));
    }
}

/// Writes enough batches for their empty journal records to fill both segments and wrap around.
#[tokio::test]
async fn a_batch_that_skipped_the_journal_is_reported_when_the_tables_lose_it() {
    let directory = tempfile::tempdir().unwrap();
    let options =
        LogOptions { journal_segment_bytes: 4 * 4096, map_bytes: 2 << 20, ..RARE_CHECKPOINTS };
    let (log, _watch) = open(directory.path(), options).unwrap();
    for index in 0..8 {
        append(&log, vec![entry(7, index, 20_000)]).await.unwrap();
        assert_eq!(
            without_the_newest_meta_page(directory.path()).await,
            (index, Some(Some(index)))
        );
        let crashed = tempfile::tempdir().unwrap();
        copy(directory.path(), crashed.path());
        let (intact, _watch) = open(crashed.path(), options).unwrap();
        assert_eq!((intact.stats().unwrap().last_index, intact.lost()), (Some(index), None));
    }
}

#[tokio::test]
async fn tables_that_are_older_than_the_last_run_are_reported() {
    let directory = tempfile::tempdir().unwrap();
    drop(open(directory.path(), DATABASE).unwrap());
    let old = std::fs::read(database(directory.path())).unwrap();
    let (log, _watch) = open(directory.path(), DATABASE).unwrap();
    append(&log, entries(7, 0..5)).await.unwrap();
    drop(log);
    std::fs::write(database(directory.path()), old).unwrap();
    for run in ["first", "second"] {
        let (log, _watch) = open(directory.path(), DATABASE).unwrap();
        assert!(log.lost().is_some(), "{run}");
    }
}

fn copy(from: &Path, to: &Path) {
    for entry in std::fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let to = to.join(entry.file_name());
        if entry.file_type().unwrap().is_dir() {
            std::fs::create_dir_all(&to).unwrap();
            copy(&entry.path(), &to);
        } else {
            std::fs::copy(entry.path(), to).unwrap();
        }
    }
}

#[tokio::test]
async fn entries_before_a_corrupt_journal_block_are_kept_and_the_loss_is_recorded() {
    // Each case has the corrupt block, the number of surviving entries, and the last lost entry if
    // it is known.
    let cases = [(1, 0, Some(log_id(7, 14))), (2, 5, Some(log_id(7, 14))), (3, 10, None)];
    for (block, kept, lost_up_to) in cases {
        let directory = crashed().await;
        flip_in_journal(directory.path(), 0, block);
        for run in ["first", "second"] {
            let (mut log, _watch) = open(directory.path(), DATABASE).unwrap();
            let last = log.get_log_state().await.unwrap().last_log_id;
            assert_eq!(last.map_or(0, |last| last.index + 1), kept, "{block}, {run}");
            assert_eq!(indexes(&read(&log, 0..99).await.unwrap()), (0..kept).collect::<Vec<_>>());
            let lost = log.lost().expect("the loss is reported");
            let last = lost.last.as_ref().map(chainfire::consensus::log_id_to_openraft);
            assert_eq!(last, lost_up_to, "{block}, {run}");
        }
        let (log, _watch) = open(directory.path(), DATABASE).unwrap();
        append(&log, entries(7, kept..20)).await.unwrap();
        assert!(log.lost().is_some(), "new entries do not clear the loss");
        log.clear_loss().await.unwrap();
        assert_eq!(log.lost(), None);
        drop(log);
        let (log, _watch) = open(directory.path(), DATABASE).unwrap();
        assert_eq!(log.lost(), None);
        assert_eq!(indexes(&read(&log, 0..99).await.unwrap()), (0..20).collect::<Vec<_>>());
    }
}

/// A write that a crash interrupted is not a loss. After a clean shutdown, neither is a missing
/// journal.
#[tokio::test]
async fn no_loss_is_reported_if_nothing_is_lost() {
    let directory = crashed().await;
    let path = directory.path().join("log").join("journal.0");
    let mut bytes = std::fs::read(&path).unwrap();
    let filling = bytes[9 * 4096..10 * 4096].to_vec();
    bytes[3 * 4096..4 * 4096].copy_from_slice(&filling);
    std::fs::write(&path, bytes).unwrap();
    let (log, _watch) = open(directory.path(), DATABASE).unwrap();
    assert_eq!((log.lost(), log.stats().unwrap().last_index), (None, Some(9)));
    drop(log);
    std::fs::write(&path, []).unwrap();
    std::fs::remove_file(directory.path().join("log").join("journal.1")).unwrap();
    let (log, _watch) = open(directory.path(), DATABASE).unwrap();
    assert_eq!((log.lost(), log.stats().unwrap().last_index), (None, Some(9)));
    assert!(path.metadata().unwrap().len() > 0, "the journal is recreated");
}

#[tokio::test]
async fn committed_or_applied_entries_are_never_truncated() {
    for applied in [false, true] {
        let directory = tempfile::tempdir().unwrap();
        let (mut log, mut watch) = open(directory.path(), DATABASE).unwrap();
        append(&log, entries(7, 0..50)).await.unwrap();
        match applied {
            true => log.mark_applied(20),
            false => log.save_committed(Some(log_id(7, 20))).await.unwrap(),
        }
        log.truncate_after(Some(log_id(7, 20))).await.unwrap();
        let refused = log.truncate_after(Some(log_id(7, 19))).await.unwrap_err().to_string();
        assert!(refused.contains("would truncate the entries from 20 on"), "{refused}");
        let fatal = watch.failed().await;
        assert!(matches!(*fatal, StorageError::TruncatesApplied { .. }), "{fatal}");
        drop(log);
        let (log, _watch) = open(directory.path(), DATABASE).unwrap();
        assert_eq!(log.stats().unwrap().last_index, Some(20));
    }
}

/// The vote files show that the log was in use, so a missing database is an error.
#[tokio::test]
async fn a_missing_database_beside_a_vote_is_reported() {
    let directory = tempfile::tempdir().unwrap();
    let (mut log, _watch) = open(directory.path(), DATABASE).unwrap();
    log.save_vote(&chainfire::consensus::RaftVote::new(3, 1)).await.unwrap();
    append(&log, entries(7, 0..50)).await.unwrap();
    drop(log);
    std::fs::remove_file(database(directory.path())).unwrap();
    let message = open(directory.path(), DATABASE).unwrap_err().to_string();
    assert!(message.contains("data.mdb is missing"), "{message}");
}

#[tokio::test]
async fn a_file_that_is_not_a_database_is_reported() {
    let directory = tempfile::tempdir().unwrap();
    drop(open(directory.path(), DATABASE).unwrap());
    std::fs::write(database(directory.path()), vec![7; 100_000]).unwrap();
    let message = open(directory.path(), DATABASE).unwrap_err().to_string();
    assert!(message.starts_with("the database in "), "{message}");
    assert!(message.contains("is not an LMDB meta page"), "{message}");
}

#[tokio::test]
async fn a_full_map_is_a_fatal_error_and_loses_nothing_acknowledged() {
    let directory = tempfile::tempdir().unwrap();
    let tiny = LogOptions { map_bytes: 256 << 10, ..DATABASE };
    let (mut log, mut watch) = open(directory.path(), tiny).unwrap();
    let mut acknowledged = Vec::new();
    let failure = loop {
        let entry = entry(1, acknowledged.len() as u64, 3000);
        match append(&log, vec![entry.clone()]).await {
            Ok(()) => acknowledged.push(entry),
            Err(error) => break error.to_string(),
        }
        assert!(acknowledged.len() < 1000, "the map never filled");
    };
    let expected = "reached its limit of 262144 bytes; raise its map size and restart the node, no \
                acknowledged write is lost";
    assert!(failure.contains(expected), "{failure}");
    assert!(acknowledged.len() > 10, "{}", acknowledged.len());
    let fatal = watch.failed().await;
    assert!(matches!(*fatal, StorageError::MapFull { map_bytes: 262_144, .. }), "{fatal}");

    let refused = append(&log, entries(1, [9999])).await.unwrap_err().to_string();
    assert!(refused.starts_with("the store stopped after a failure: the database"), "{refused}");
    let refused = log.truncate_after(None).await.unwrap_err().to_string();
    assert!(refused.starts_with("the store stopped after a failure"), "{refused}");
    drop(log);

    let (log, watch) = open(directory.path(), DATABASE).unwrap();
    assert_eq!(read(&log, 0..9999).await.unwrap(), acknowledged);
    let next = acknowledged.len() as u64;
    append(&log, vec![entry(1, next, 3000)]).await.unwrap();
    assert_eq!(log.reader().try_get_log_entries(next..).await.unwrap().len(), 1);
    assert!(watch.current().is_none());
}

#[tokio::test]
async fn a_log_of_a_newer_release_is_refused_with_both_versions() {
    let directory = tempfile::tempdir().unwrap();
    drop(open(directory.path(), DATABASE).unwrap());
    // The format record of version 2, and the one that version 3 would have.
    let record = |format: u8| {
        let mut hasher = crc32fast::Hasher::new();
        hasher.update(&[1, format]);
        [&[1][..], &hasher.finalize().to_le_bytes(), &[format]].concat()
    };
    let path = database(directory.path());
    let mut bytes = std::fs::read(&path).unwrap();
    let (old, new) = (record(2), record(3));
    let mut replaced = 0;
    for at in 0..bytes.len() - old.len() {
        if bytes[at..].starts_with(&old) {
            bytes[at..at + old.len()].copy_from_slice(&new);
            replaced += 1;
        }
    }
    assert!(replaced > 0, "the format record is in the file");
    std::fs::write(&path, bytes).unwrap();
    let message = open(directory.path(), DATABASE).unwrap_err().to_string();
    assert!(message.starts_with("the log in "), "{message}");
    assert!(message.contains("has format 3, this release reads up to 2"), "{message}");
}
