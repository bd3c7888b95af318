//! Reads LMDB's file page by page, without LMDB.
//!
//! LMDB trusts its pages. A corrupt page can make it miss records, or read beyond the end of the
//! file and crash the process. So the file is checked independently at three points:
//!
//! - Its length, and the flags and page counts of its trees, are checked before LMDB maps it
//!   ([`check_before_open`]).
//! - All of it is checked after a crash by a fault signal ([`PageFile::verify`]).
//! - The scrub checks it in parts while LMDB is running ([`PageFile::check_part`]).
//!
//! ```text
//! page    [number: u64][pad: u16][flags: u16][lower: u16][upper: u16][offsets of nodes: u16 each]
//!         ... free ... [nodes]        lower: where the offsets end; upper: where the nodes begin
//! node    [low: u16][high: u16][flags: u16][key length: u16][key][data]
//!         branch: low, high and flags are the child's page number; the first key is ignored
//!         leaf:   low and high are the value's length; flags 1: the data is the number of an
//!                 overflow page; flags 2: the data is a tree
//! overflow page
//!         [number: u64][pad: u16][flags: u16][pages: u32][data]
//! meta    pages 0 and 1, [page header][magic: u32][version: u32][address: u64][map bytes: u64]
//!         [tree of free pages][tree of names][last page: u64][transaction: u64]
//! tree    [page bytes or 0: u32][flags: u16][depth: u16][branch pages: u64][leaf pages: u64]
//!         [overflow pages: u64][records: u64][root: u64, all ones = empty]
//! ```
//!
//! Integers are native-endian. As in LMDB, the meta page with the higher transaction ID is current.
//! These invariants are checked:
//!
//! - Each page holds its own number and is reachable only once.
//! - A page's nodes fill it from `upper` to its end without a gap, so no node is hidden.
//! - Keys ascend, and stay within the bounds that the parent branch sets.
//! - A tree has as many pages and records as its header counts, and none of its pages is free.

mod check;
mod file;
mod meta;
mod node;
mod page_set;
mod records;
mod walk;

use std::io;
use std::path::{Path, PathBuf};

pub(crate) use check::{PageCursor, check_before_open, verify_pages};
pub(crate) use file::PageFile;
pub(crate) use records::{read_record, read_table};

use super::StorageError;

/// What is wrong with an LMDB file.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PageError {
    /// A meta page is invalid.
    #[error("its meta page {page} is not an LMDB meta page")]
    Meta {
        /// The page number, 0 or 1.
        page: u64,
    },
    /// The file ends before a page that is in use.
    #[error(
        "it is truncated: it has {found} bytes, but page {page} of {page_bytes} bytes is in use"
    )]
    Short {
        /// Its length.
        found: u64,
        /// The missing page.
        page: u64,
        /// The page size.
        page_bytes: usize,
    },
    /// A page is inconsistent in itself or with the pages around it.
    #[error("its page {page} is damaged: {reason}")]
    Page {
        /// The page number.
        page: u64,
        /// What is wrong with it.
        reason: &'static str,
    },
    /// The meta pages do not belong to the last transaction.
    #[error("its meta pages belong to transaction {found}, but the last one is {expected}")]
    Transaction {
        /// The transaction in the meta page.
        found: u64,
        /// The last committed transaction.
        expected: u64,
    },
    /// A tree's contents differ from the counts in its header.
    #[error("its tree {name} has {found} {what} instead of {expected}")]
    Count {
        /// The table.
        name: String,
        /// What was counted.
        what: &'static str,
        /// The actual count.
        found: u64,
        /// The count in the header.
        expected: u64,
    },
    /// A tree has flags that it was not created with.
    #[error("the flags of one of its trees are damaged")]
    Flags,
    /// The tables count more pages than can be in use.
    #[error("the page count of one of its trees is damaged")]
    TooManyPages,
    /// A record is corrupt.
    #[error("table {name}: {reason}")]
    Record {
        /// The table.
        name: String,
        /// What is wrong with it.
        reason: String,
    },
    /// The file cannot be read.
    #[error("cannot read it: {0}")]
    Io(#[from] io::Error),
}

impl PageError {
    /// Converts it to a storage error for the file at `path`.
    pub(crate) fn of(self, path: &Path) -> StorageError {
        let path: PathBuf = path.to_owned();
        match self {
            Self::Io(source) => StorageError::io("read", &path, source),
            _ => StorageError::Corrupt { what: "the database", path, reason: self.to_string() },
        }
    }
}
