//! Corruption of the state on disk. The store must detect it, and must not open or copy corrupt
//! data.

use std::fs;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use chainfire::machine::StateView;
use chainfire::storage::{FatalSink, StateOptions, StateStore, StorageError, StorageHooks};
use chainfire::wait::wait_for;
use tempfile::TempDir;

use crate::storage_state::support::{
    build_snapshot, data_dir, eager_flush, execute, install_snapshot, manual_flush, open, receive,
    value,
};
use crate::support::lmdb::lose_newest_meta_page;
use crate::support::requests::put;

/// A unique value that a test can locate in a file.
const MARK: &str = "a value that stands in no other record";

/// Counts the events that the store reports through its hooks.
#[derive(Default)]
struct Reports {
    damage: AtomicUsize,
    snapshot_damage: AtomicUsize,
    passes: AtomicUsize,
    scrubbed_bytes: AtomicUsize,
    /// The message of the first corruption that was reported for the state.
    first_error: Mutex<String>,
}

impl StorageHooks for Reports {
    fn state_damaged(&self, error: &StorageError) {
        let mut first_error = self.first_error.lock().unwrap();
        if first_error.is_empty() {
            *first_error = error.to_string();
        }
        self.damage.fetch_add(1, Ordering::SeqCst);
    }

    fn snapshot_damaged(&self, _: &StorageError) {
        self.snapshot_damage.fetch_add(1, Ordering::SeqCst);
    }

    fn scrubbed(&self, bytes: u64) {
        self.scrubbed_bytes.fetch_add(bytes as usize, Ordering::SeqCst);
    }

    fn scrub_completed(&self, _: f64) {
        self.passes.fetch_add(1, Ordering::SeqCst);
    }
}

fn open_with_reports(path: &Path, options: StateOptions) -> (StateStore, Arc<Reports>) {
    let reports = Arc::new(Reports::default());
    let directory = data_dir(path).unwrap();
    let (fatal, _) = FatalSink::channel();
    (StateStore::open(&directory, options, fatal, reports.clone()).unwrap(), reports)
}

fn data(path: &Path) -> PathBuf {
    path.join("state/1/data.mdb")
}

/// Flips one bit in every occurrence of `marked` in a file.
fn damage(path: &Path, marked: &[u8]) {
    let contents = fs::read(path).unwrap();
    let found = contents.windows(marked.len()).enumerate().filter(|(_, bytes)| *bytes == marked);
    let offsets: Vec<u64> = found.map(|(at, _)| at as u64).collect();
    assert!(!offsets.is_empty(), "the bytes occur in {}", path.display());
    let file = fs::File::options().write(true).open(path).unwrap();
    for offset in offsets {
        file.write_all_at(&[marked[0] ^ 1], offset).unwrap();
    }
}

async fn fill(store: &StateStore) {
    for _ in 0..200 {
        execute(store, put("another", "value")).await;
    }
    execute(store, put("marked", MARK)).await;
    store.flush().await.unwrap();
}

/// Some flags change the order in which LMDB searches, so that it would miss intact records.
#[tokio::test]
async fn a_flipped_flag_of_any_tree_is_reported_before_the_file_is_mapped() {
    let path = TempDir::new().unwrap();
    let (store, _watch) = open(path.path(), manual_flush()).unwrap();
    fill(&store).await;
    store.shutdown();
    drop(store);
    let file = fs::File::options().read(true).write(true).open(data(path.path())).unwrap();
    let mut intact = vec![0; 4 << 20];
    file.read_exact_at(&mut intact, 0).unwrap();
    let page_bytes = u32::from_ne_bytes(intact[40..44].try_into().unwrap()) as usize;
    let in_meta_pages = |at: usize| vec![at, page_bytes + at];
    // A table's node has the flags 2, the length of its name, the name, and then its tree.
    let of_table = |name: &str| {
        let node = [&[2, 0, name.len() as u8, 0], name.as_bytes()].concat();
        let found = intact.windows(node.len()).enumerate().filter(|(_, bytes)| *bytes == node);
        Vec::from_iter(found.map(|(at, _)| at + node.len() + 4))
    };
    for copies in [of_table("tombstones"), of_table("keys"), in_meta_pages(44), in_meta_pages(92)] {
        for bit in 0..16 {
            let write = |flipped: u8| {
                for at in copies.iter().map(|at| at + bit / 8) {
                    file.write_all_at(&[intact[at] ^ flipped], at as u64).unwrap();
                }
            };
            write(1 << (bit % 8));
            let error = open(path.path(), manual_flush()).map(|_| ()).unwrap_err().to_string();
            assert!(error.contains("flags"), "bit {bit} at {copies:?}: {error}");
            write(0);
        }
    }
    let (store, _watch) = open(path.path(), manual_flush()).unwrap();
    assert_eq!(value(&store.view().unwrap(), "marked").unwrap(), MARK);
}

#[tokio::test]
async fn a_truncated_file_is_reported_before_it_is_mapped() {
    let path = TempDir::new().unwrap();
    let (store, _watch) = open(path.path(), manual_flush()).unwrap();
    fill(&store).await;
    store.shutdown();
    drop(store);
    let data = data(path.path());
    let intact = fs::read(&data).unwrap();
    let refused = |contents: &[u8]| {
        fs::write(&data, contents).unwrap();
        open(path.path(), manual_flush()).map(|_| ()).unwrap_err().to_string()
    };
    assert!(refused(&intact[..3 * 4_096]).contains("it is truncated"));
    assert!(refused(&intact[..9_000]).contains("it is truncated"));
    assert!(refused(&intact[..4_000]).contains("meta page"));
    assert!(refused(&vec![0; intact.len()]).contains("meta page 0"));
    assert!(refused(&[]).contains("is missing"));
    fs::write(&data, &intact).unwrap();
    let (store, _watch) = open(path.path(), manual_flush()).unwrap();
    assert_eq!(value(&store.view().unwrap(), "marked").unwrap(), MARK);
}

#[tokio::test]
async fn a_snapshot_of_a_corrupt_state_fails() {
    let path = TempDir::new().unwrap();
    let (store, reports) = open_with_reports(path.path(), manual_flush());
    fill(&store).await;
    damage(&data(path.path()), MARK.as_bytes());
    let error = build_snapshot(&store).await.unwrap_err().to_string();
    assert!(error.contains("history in") && error.contains("checksum"), "{error}");
    assert_eq!(fs::read_dir(path.path().join("snapshots")).unwrap().count(), 0);
    assert_eq!(reports.damage.load(Ordering::SeqCst), 1);
    let view = store.view().unwrap();
    let meta = view.current(b"marked").unwrap().expect("its record is intact");
    view.value(meta.mod_revision).expect_err("its value is corrupt");
    assert_eq!(reports.damage.load(Ordering::SeqCst), 2, "every read reports the corruption");
}

#[tokio::test]
async fn a_defragmentation_reports_damaged_records_and_pages() {
    for is_in_a_record in [true, false] {
        let path = TempDir::new().unwrap();
        let (store, reports) = open_with_reports(path.path(), manual_flush());
        fill(&store).await;
        let data = data(path.path());
        if is_in_a_record {
            damage(&data, MARK.as_bytes());
        } else {
            let contents = fs::read(&data).unwrap();
            let file = fs::File::options().write(true).open(&data).unwrap();
            for pointer in branch_pointers(&contents) {
                file.write_all_at(&[contents[pointer] ^ 1], pointer as u64).unwrap();
            }
        }
        let error = store.defragment().await.unwrap_err().to_string();
        assert_eq!(*reports.first_error.lock().unwrap(), error);
        assert!(
            error.contains("state/1/data.mdb is corrupt") && !error.contains("aside"),
            "{error}"
        );
    }
}

#[tokio::test]
async fn a_new_epoch_survives_the_loss_of_its_newest_meta_page() {
    let source_path = TempDir::new().unwrap();
    let (source, _watch) = open(source_path.path(), manual_flush()).unwrap();
    fill(&source).await;
    let snapshot = build_snapshot(&source).await.unwrap();
    for case in ["installed", "streamed", "defragmented"] {
        let path = TempDir::new().unwrap();
        let options = manual_flush();
        let (store, _watch) = open(path.path(), options.clone()).unwrap();
        if case == "defragmented" {
            fill(&store).await;
            store.defragment().await.unwrap();
        } else if case == "streamed" {
            crate::storage_state::streams::transfer(&source.open_export().await.unwrap(), &store)
                .await;
        } else {
            install_snapshot(&store, receive(path.path(), snapshot.path())).await.unwrap();
        }
        let applied = store.applied().borrow().log_id;
        drop(store);
        lose_newest_meta_page(&path.path().join("state/2/data.mdb"));
        let (store, _watch) = open(path.path(), options).unwrap();
        assert_eq!(store.applied().borrow().log_id, applied, "{case}");
        assert_eq!(value(&store.view().unwrap(), "marked").unwrap(), MARK, "{case}");
    }
}

#[tokio::test]
async fn the_scrub_finds_corruption_in_unread_data() {
    let path = TempDir::new().unwrap();
    let options = StateOptions {
        scrub_bytes_per_second: 1 << 40,
        scrub_pause: Duration::ZERO,
        ..eager_flush()
    };
    let (store, reports) = open_with_reports(path.path(), options);
    fill(&store).await;
    let passes = reports.passes.load(Ordering::SeqCst);
    wait_for("two more scrub passes", || reports.passes.load(Ordering::SeqCst) > passes + 1);
    assert!(reports.scrubbed_bytes.load(Ordering::SeqCst) > MARK.len());

    let snapshot = build_snapshot(&store).await.unwrap();
    let digest = snapshot.digest();
    damage(snapshot.path(), &digest);
    assert_ne!(build_snapshot(&store).await.unwrap().path(), snapshot.path());
    assert_eq!(reports.snapshot_damage.load(Ordering::SeqCst), 1);
    assert_eq!(reports.damage.load(Ordering::SeqCst), 0, "the state is intact");

    damage(&data(path.path()), MARK.as_bytes());
    wait_for("the scrub reports damage", || reports.damage.load(Ordering::SeqCst) > 0);
    store.shutdown();
}

/// Returns the offset of the first child pointer in each branch page of a database.
fn branch_pointers(contents: &[u8]) -> Vec<usize> {
    const PAGE_BYTES: usize = 4_096;
    const BRANCH: u16 = 1;
    let u16_at = |at: usize| u16::from_ne_bytes([contents[at], contents[at + 1]]);
    let pages = (2 * PAGE_BYTES..contents.len()).step_by(PAGE_BYTES);
    let branches = pages.filter(|page| u16_at(page + 10) == BRANCH);
    branches.map(|page| page + usize::from(u16_at(page + 16))).collect()
}

#[tokio::test]
async fn the_scrub_finds_a_branch_page_with_a_wrong_child_pointer() {
    let path = TempDir::new().unwrap();
    let (store, _watch) = open(path.path(), manual_flush()).unwrap();
    fill(&store).await;
    store.shutdown();
    drop(store);
    let data = data(path.path());
    let mut contents = fs::read(&data).unwrap();
    let pointers = branch_pointers(&contents);
    assert!(!pointers.is_empty(), "a table has a branch page");
    for pointer in pointers {
        contents[pointer] ^= 1;
    }
    fs::write(&data, contents).unwrap();

    let options = StateOptions {
        scrub_bytes_per_second: 1 << 40,
        scrub_pause: Duration::ZERO,
        ..manual_flush()
    };
    let (store, reports) = open_with_reports(path.path(), options);
    wait_for("the scrub reports damage", || reports.damage.load(Ordering::SeqCst) > 0);
    let first_error = reports.first_error.lock().unwrap().clone();
    assert!(
        first_error.contains("its page ") && first_error.contains("is damaged"),
        "{first_error}"
    );
    store.shutdown();
}

#[tokio::test]
async fn a_corrupt_value_that_nobody_reads_is_found_soon_after_a_start() {
    let path = TempDir::new().unwrap();
    let (store, _watch) = open(path.path(), manual_flush()).unwrap();
    fill(&store).await;
    store.shutdown();
    drop(store);
    damage(&data(path.path()), MARK.as_bytes());

    let options = StateOptions { scrub_bytes_per_second: 1 << 40, ..manual_flush() };
    let (store, reports) = open_with_reports(path.path(), options);
    wait_for("the scrub reports damage", || reports.damage.load(Ordering::SeqCst) > 0);
    let first_error = reports.first_error.lock().unwrap().clone();
    assert!(first_error.contains("checksum"), "{first_error}");
    store.shutdown();
}

/// No read notices these flips, but LMDB acts on them when it next writes the page.
#[tokio::test]
async fn a_wrong_page_number_or_node_flag_is_found_soon_after_a_start() {
    let half = |page: &[u8], at: usize| usize::from(u16::from_ne_bytes([page[at], page[at + 1]]));
    for flips_number in [true, false] {
        let path = TempDir::new().unwrap();
        let (store, _watch) = open(path.path(), manual_flush()).unwrap();
        fill(&store).await;
        store.shutdown();
        drop(store);
        let data = data(path.path());
        let mut contents = fs::read(&data).unwrap();
        let is_history = |page: &[u8]| {
            half(page, 10) == 2 && page.windows(MARK.len()).any(|bytes| bytes == MARK.as_bytes())
        };
        for page in contents.as_chunks_mut::<4_096>().0.iter_mut().filter(|page| is_history(*page))
        {
            page[if flips_number { 3 } else { half(page, 16) + 4 }] ^= 2;
        }
        fs::write(&data, contents).unwrap();

        let scrub_pause = Duration::from_secs(3_600);
        let options =
            StateOptions { scrub_bytes_per_second: 1 << 40, scrub_pause, ..manual_flush() };
        let (store, reports) = open_with_reports(path.path(), options);
        wait_for("the scrub reports damage", || reports.damage.load(Ordering::SeqCst) > 0);
        let first_error = reports.first_error.lock().unwrap().clone();
        assert!(
            first_error.contains("its page ") && first_error.contains("is damaged"),
            "{first_error}"
        );
        store.shutdown();
    }
}
