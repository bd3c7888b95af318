//! Corruption that LMDB does not detect.

use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

/// The offsets of the page size and the transaction number in a meta page.
const PAGE_BYTES: u64 = 40;
const TRANSACTION: u64 = 144;

/// Clears the highest set bit of the transaction number in the newer meta page of `database`, so
/// that LMDB opens the previous transaction.
pub fn lose_newest_meta_page(database: &Path) {
    let file = File::options().read(true).write(true).open(database).expect("a database");
    let mut page_bytes = [0; 4];
    file.read_exact_at(&mut page_bytes, PAGE_BYTES).expect("a meta page");
    let pages = [0, u64::from(u32::from_ne_bytes(page_bytes))].map(|page| {
        let mut number = [0; 8];
        file.read_exact_at(&mut number, page + TRANSACTION).expect("a meta page");
        (u64::from_ne_bytes(number), page)
    });
    let (number, page) = pages[0].max(pages[1]);
    let flipped = number ^ (1 << number.ilog2());
    file.write_all_at(&flipped.to_ne_bytes(), page + TRANSACTION).expect("writable");
}
