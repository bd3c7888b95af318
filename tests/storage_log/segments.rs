//! Log format 3: segment reuse, power loss, and corruption of every block and file.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::Arc;

use chainfire::consensus::{RaftEntry, log_id_from_openraft};
use chainfire::storage::{FatalSink, LogOptions, LogStore, NoHooks, StorageError};
use chainfire::types::LogId;
use chainfire::wait::wait_for;
use openraft::storage::RaftLogStorage as _;
use tempfile::TempDir;

use crate::storage_log::support::{
    DATABASE, SMALL, append, data_dir, entries, entry, log_id, open, read,
};

const BLOCK: usize = 4_096;
const TINY: LogOptions = LogOptions { segment_bytes: 4 * BLOCK, tail_bytes_max: 0, ..SMALL };

/// The files of a log.
#[derive(Clone, PartialEq)]
struct Image(BTreeMap<String, Vec<u8>>);

impl Image {
    fn of(directory: &Path) -> Self {
        let files = fs::read_dir(directory.join("log")).unwrap().map(Result::unwrap);
        Self(
            files
                .map(|it| (it.file_name().into_string().unwrap(), fs::read(it.path()).unwrap()))
                .collect(),
        )
    }

    fn restore(&self) -> TempDir {
        let directory = tempfile::tempdir().unwrap();
        let log = data_dir(directory.path()).unwrap().log_path();
        self.0.iter().for_each(|(name, bytes)| fs::write(log.join(name), bytes).unwrap());
        directory
    }

    /// Appends `written`, and returns the files as a crash would leave them and as a clean shutdown
    /// does.
    async fn after(&self, written: &[RaftEntry]) -> [Self; 2] {
        let directory = self.restore();
        let (log, _watch) = open(directory.path(), TINY).unwrap();
        let control = ["control.0", "control.1"].map(|name| {
            (name.to_owned(), fs::read(directory.path().join("log").join(name)).unwrap())
        });
        for entry in written {
            append(&log, vec![entry.clone()]).await.unwrap();
        }
        drop(log);
        let mut images = [Self::of(directory.path()), Self::of(directory.path())];
        images[0].0.extend(control);
        images
    }

    /// An empty log after entry 0, with recycled segments.
    async fn recycled() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let (mut log, _watch) = open(directory.path(), TINY).unwrap();
        append(&log, vec![entry(1, 0, 18 * BLOCK)]).await.unwrap();
        log.purge(log_id(1, 0)).await.unwrap();
        drop(log);
        Self::of(directory.path())
    }

    fn blocks(&self) -> Vec<(String, usize)> {
        let files = self.0.iter().filter(|(name, _)| !name.starts_with("vote"));
        files
            .flat_map(|(name, bytes)| (0..bytes.len()).step_by(BLOCK).map(|at| (name.clone(), at)))
            .collect()
    }

    fn block(&mut self, (name, at): &(String, usize)) -> &mut [u8] {
        &mut self.0.get_mut(name).unwrap()[*at..][..BLOCK]
    }

    fn flip_entry(&mut self, term: u64, index: u64) {
        let payload = [term.to_be_bytes(), index.to_be_bytes()].concat();
        let blocks = self.blocks();
        let has = |place: &_| self.block(place).windows(16).skip(48).any(|it| it == payload);
        let place = blocks.into_iter().find(has).unwrap();
        self.block(&place)[999] ^= 1;
    }

    /// Opens the log, and checks that it accepts a write and then reopens with the same outcome.
    /// Returns its entries, and the last lost one if it reports a loss.
    async fn recover(&self, applied: Option<LogId>) -> (Vec<RaftEntry>, Option<Option<u64>>) {
        let directory = self.restore();
        let (sink, hooks) = (FatalSink::channel().0, Arc::new(NoHooks));
        let mut log = LogStore::open_with_state(
            &data_dir(directory.path()).unwrap(),
            TINY,
            sink,
            hooks,
            &|| applied,
        )
        .unwrap();
        let (found, lost) = (read(&log, 0..99).await.unwrap(), log.lost());
        let next = log.get_log_state().await.unwrap().last_log_id.unwrap().index + 1;
        append(&log, entries(9, [next])).await.unwrap();
        drop(log);
        let (log, _watch) = open(directory.path(), TINY).unwrap();
        assert!(read(&log, 0..99).await.unwrap() == [found.clone(), entries(9, [next])].concat());
        assert_eq!(log.lost(), lost);
        (found, lost.map(|lost| lost.last.map(|last| last.index)))
    }
}

/// Records of one to five blocks.
fn written() -> Vec<RaftEntry> {
    (1..).zip([100, 6_000, 100, 17_000, 100]).map(|(index, bytes)| entry(1, index, bytes)).collect()
}

#[tokio::test]
async fn no_damage_to_a_block_or_a_file_loses_an_entry_unreported() {
    let (before, written) = (Image::recycled().await, written());
    let [foreign, _] = Image::recycled().await.after(&written).await;
    for (is_closed, mut image) in [false, true].into_iter().zip(before.after(&written).await) {
        let mut losses = 0;
        for (round, place) in image.blocks().iter().enumerate() {
            let (name, mut damaged) = (&place.0, vec![image.clone(); 2]);
            damaged[0].block(place)[round * round * 5 % BLOCK] ^= 1 << (round % 8);
            match place.1 / BLOCK {
                0 => drop(damaged[1].0.remove(name)),
                1 => damaged[1].0.get_mut(name).unwrap().truncate(place.1 + 100),
                2 => damaged[1].block(place).copy_from_slice(image.block(&(name.clone(), 0))),
                _ => drop(
                    damaged[1]
                        .0
                        .insert(name.clone(), foreign.0.get(name).cloned().unwrap_or_default()),
                ),
            }
            for damaged in damaged {
                let (found, lost) = damaged.recover(None).await;
                assert!(written.starts_with(&found), "{place:?}");
                let is_complete = found == written;
                match lost {
                    None => assert!(is_complete, "{place:?}, closed: {is_closed}"),
                    Some(None) => assert!(!is_closed, "{place:?}"),
                    Some(Some(last)) => assert!(last == 5 && !is_complete, "{place:?}: {last}"),
                }
                assert!(lost.is_none() || name.starts_with("segment"), "{place:?}");
                losses += usize::from(!is_complete);
            }
        }
        assert!(losses >= 20, "{losses}");
    }
}

#[tokio::test]
async fn a_power_loss_may_persist_any_blocks_of_the_last_record() {
    let kept = entries(1, [1]);
    let [mut before, _] = Image::recycled().await.after(&kept).await;
    let [mut after, _] = before.after(&[entry(1, 2, 14_000)]).await;
    let blocks = before.blocks();
    let is_new = |place: &(String, usize)| {
        place.0.starts_with("segment") && before.block(place) != after.block(place)
    };
    let places: Vec<_> = blocks.into_iter().filter(is_new).collect();
    assert_eq!(places.len(), 4);
    let tear = |mut image: Image, old: &mut Image, mask: usize| {
        for (_, place) in places.iter().enumerate().filter(|(bit, _)| mask >> bit & 1 == 1) {
            image.block(place).copy_from_slice(old.block(place));
        }
        image
    };
    for mask in 1..15 {
        let mut torn = tear(after.clone(), &mut before, mask);
        assert!(torn.recover(None).await == (kept.clone(), None), "{mask}");
        // A second power loss persists exactly the other blocks of an identical record.
        let [again, _] = torn.after(&[entry(1, 2, 14_000)]).await;
        assert!(
            tear(again, &mut torn, !mask).recover(None).await == (kept.clone(), None),
            "{mask}"
        );
    }
}

#[tokio::test]
async fn an_old_copy_of_a_file_is_detected() {
    let (before, written) = (Image::recycled().await, written());
    let [killed, closed] = before.after(&written).await;
    let changed = before.0.iter().filter(|(name, old)| closed.0[*name] != **old);
    let changed: Vec<_> = changed.collect();
    // Without a clean shutdown, nothing on this disk shows that the last segment had records.
    for (image, files) in [(&closed, &changed[..]), (&killed, &changed[..changed.len() - 1])] {
        for &(name, old) in files {
            let mut image = image.clone();
            image.0.insert(name.clone(), old.clone());
            let (found, lost) = image.recover(None).await;
            assert!(written.starts_with(&found));
            let expected =
                if name.starts_with("control") { (true, None) } else { (false, Some(Some(5))) };
            assert_eq!((found == written, lost), expected, "{name}");
        }
    }
}

#[tokio::test]
async fn damage_within_the_applied_entries_loses_nothing() {
    let written = written();
    let applied = |index: usize| Some(log_id_from_openraft(&written[index - 1].log_id));
    for (is_closed, mut image) in
        [false, true].into_iter().zip(Image::recycled().await.after(&written).await)
    {
        image.flip_entry(1, 1);
        image.flip_entry(1, 3);
        assert!(image.recover(applied(1)).await == (written[1..2].to_vec(), Some(Some(5))));
        for index in 3..=5 {
            assert!(image.recover(applied(index)).await == (written[index..].to_vec(), None));
        }
        image.flip_entry(1, 5);
        assert!(image.recover(applied(4)).await == (vec![], Some(is_closed.then_some(5))));
        assert!(image.recover(applied(5)).await == (vec![], (!is_closed).then_some(None)));
    }
}

#[tokio::test]
async fn the_records_after_a_loss_stay_on_disk_across_restarts() {
    let [mut image, _] = Image::recycled().await.after(&written()).await;
    image.flip_entry(1, 2);
    let directory = image.restore();
    for _ in 0..2 {
        assert!(open(directory.path(), TINY).unwrap().0.lost().is_some());
        let kept = Image::of(directory.path()).0;
        for (name, bytes) in image.0.iter().filter(|(name, _)| name.starts_with("segment.")) {
            assert!(kept.values().any(|it| it == bytes), "{name} was changed or removed");
        }
    }
}

#[tokio::test]
async fn a_lost_truncation_revives_no_entry_that_contradicts_the_state() {
    let directory = Image::recycled().await.restore();
    let (mut log, _watch) = open(directory.path(), TINY).unwrap();
    append(&log, entries(1, 1..9)).await.unwrap();
    log.truncate_after(Some(log_id(1, 2))).await.unwrap();
    append(&log, entries(2, 3..6)).await.unwrap();
    drop(log);
    let mut image = Image::of(directory.path());
    image.flip_entry(2, 3);
    for place in image.blocks() {
        let block = image.block(&place);
        block[999] ^= u8::from(block[48..54] == [3, 8, 0, 0, 0, 3]);
    }
    assert!(image.recover(None).await == (entries(1, 1..9), Some(Some(5))));
    assert!(image.recover(Some(LogId { term: 2, index: 4 })).await == (vec![], Some(Some(5))));
}

#[tokio::test]
async fn the_scrub_finds_damage_to_an_entry_that_is_still_in_memory() {
    let directory = tempfile::tempdir().unwrap();
    let (log, watch) = open(directory.path(), SMALL).unwrap();
    append(&log, entries(1, 0..9)).await.unwrap();
    assert!(log.reader().verify_all(&|_| true).unwrap());
    fs::write(directory.path().join("log/segment.0000000001"), vec![0; SMALL.segment_bytes])
        .unwrap();
    let message = log.reader().verify_all(&|_| true).unwrap_err().to_string();
    assert!(message.contains("block 1 of segment.0000000001 is damaged"), "{message}");
    assert_eq!(watch.current().unwrap().to_string(), message);
}

#[tokio::test]
async fn a_scrub_that_cannot_open_a_segment_is_incomplete_and_stops_nothing() {
    let directory = tempfile::tempdir().unwrap();
    let (log, watch) = open(directory.path(), SMALL).unwrap();
    append(&log, entries(1, 0..9)).await.unwrap();
    let segment = directory.path().join("log/segment.0000000001");
    fs::remove_file(&segment).unwrap();
    std::os::unix::fs::symlink(&segment, &segment).unwrap();
    let message = log.reader().verify_all(&|_| true).unwrap_err().to_string();
    assert!(message.contains("segment.0000000001"), "{message}");
    assert!(watch.current().is_none());
}

#[tokio::test]
async fn a_log_without_a_usable_control_file_is_refused_unchanged() {
    let mut newer = Image::recycled().await;
    let mut missing = newer.clone();
    missing.0.retain(|name, _| !name.starts_with("control"));
    let block = newer.block(&("control.0".to_owned(), 0));
    block[28] = 5;
    block[48] = 9;
    block[49..53].copy_from_slice(&crc32fast::hash(&[9]).to_le_bytes());
    let checksum = crc32fast::hash(&block[4..]);
    block[..4].copy_from_slice(&checksum.to_le_bytes());
    for (image, words) in [(missing, "both missing or damaged"), (newer, "has format 9")] {
        let directory = image.restore();
        let message = open(directory.path(), TINY).unwrap_err().to_string();
        assert!(message.contains(words), "{message}");
        assert!(Image::of(directory.path()) == image);
    }
}

#[tokio::test]
async fn purged_segments_are_reused_and_the_surplus_is_removed() {
    let directory = tempfile::tempdir().unwrap();
    let (mut log, _watch) = open(directory.path(), TINY).unwrap();
    append(&log, vec![entry(1, 0, 40 * TINY.segment_bytes)]).await.unwrap();
    log.purge(log_id(1, 0)).await.unwrap();
    wait_for("the log has 17 segments", || {
        log.stats().unwrap().file_bytes == 17 * TINY.segment_bytes as u64
    });
    let paths = || fs::read_dir(directory.path().join("log")).unwrap().map(|it| it.unwrap().path());
    // Keeping the files open prevents reuse of their inodes.
    let held: Vec<_> = paths().map(|path| fs::File::open(path).unwrap()).collect();
    let inodes: BTreeSet<_> = held.iter().map(|file| file.metadata().unwrap().ino()).collect();
    for index in 1..60 {
        append(&log, vec![entry(1, index, 9_000)]).await.unwrap();
        log.purge(log_id(1, index - 1)).await.unwrap();
        assert!(read(&log, 0..99).await.unwrap() == [entry(1, index, 9_000)]);
    }
    drop(log);
    assert!(paths().all(|path| inodes.contains(&path.metadata().unwrap().ino())));
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn a_disk_without_space_for_a_segment_fails_only_the_write_that_needs_it() {
    let directory = tempfile::tempdir().unwrap();
    let (log, mut watch) = open(directory.path(), SMALL).unwrap();
    append(&log, entries(1, [0])).await.unwrap();
    std::os::unix::fs::symlink(
        "/dev/full",
        directory.path().join("log/segment.0000000002.unfinished"),
    )
    .unwrap();
    append(&log, vec![entry(1, 1, SMALL.segment_bytes)]).await.unwrap_err();
    assert!(matches!(*watch.failed().await, StorageError::DiskFull { .. }));
    drop(log);
    let (log, _watch) = open(directory.path(), SMALL).unwrap();
    assert_eq!((read(&log, 0..9).await.unwrap(), log.lost()), (entries(1, [0]), None));
    append(&log, vec![entry(1, 1, SMALL.segment_bytes)]).await.unwrap();
}

#[tokio::test]
async fn a_large_log_is_converted_while_it_is_appended_truncated_and_purged() {
    let directory = tempfile::tempdir().unwrap();
    let (mut log, _watch) = open(directory.path(), DATABASE).unwrap();
    let mut expected: Vec<_> = (0..140).map(|index| entry(1, index, 100_000)).collect();
    append(&log, expected.clone()).await.unwrap();
    log.save_committed(Some(log_id(1, 50))).await.unwrap();
    drop(log);
    let (sink, hooks) = (FatalSink::channel().0, Arc::new(NoHooks));
    let mut log = LogStore::open(
        &data_dir(directory.path()).unwrap(),
        LogOptions { segment_bytes: 1 << 20, ..SMALL },
        sink,
        hooks,
    )
    .unwrap();
    log.convert().unwrap();
    for term in 2.. {
        log.truncate_after(Some(log_id(1, 138))).await.unwrap();
        expected[139] = entry(term, 139, 100_000);
        append(&log, expected[139..].to_vec()).await.unwrap();
        log.purge(log_id(1, term.min(9))).await.unwrap();
        if log.is_converted() && term >= 9 {
            break;
        }
    }
    drop(log);
    let (mut log, _watch) = open(directory.path(), DATABASE).unwrap();
    assert!(read(&log, 0..999).await.unwrap() == expected[10..]);
    assert_eq!((log.read_committed().await.unwrap(), log.lost()), (Some(log_id(1, 50)), None));
    let kinds: BTreeSet<_> =
        Image::of(directory.path()).0.into_keys().map(|name| name[..4].to_owned()).collect();
    assert!(kinds.iter().eq(["cont", "segm", "vote"]), "{kinds:?}");
    assert!(fs::read_to_string(directory.path().join("FORMAT")).unwrap().contains("format 2"));
}
