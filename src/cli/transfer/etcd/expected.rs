//! What a store must hold after an import from a file, for the final check.
//!
//! This walks the file's pages and decodes its records by itself, so that a mistake of the reader
//! (`bolt`, `saved`) shows as a difference. It knows a delete by its version, not by its mark.

use std::cell::Cell;
use std::collections::{BTreeMap, HashMap};
use std::fs::File;
use std::mem;
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;

use bytes::Bytes;

use super::bolt::PAGE_BYTES_MAX;
use super::fields::{field, fields};
use super::pair::{KeyDigest, PairDigest, key_digest, pair_digest};
use super::saved::Saved;
use crate::cli::failure::CommandError;
use crate::etcd::database::bolt::fnv_1a;
use crate::runtime::blocking;
use crate::types::KeyRange;
use crate::types::import::KeyChange;

/// Deeper trees do not fit into any file.
const DEPTH_MAX: usize = 32;
/// The store is read in one more range than this at a time, to keep the node and this process busy.
const SAMPLES: usize = 3;
const MAGIC: u64 = 0xED0C_DAED;

type Visit<'a> = dyn FnMut(&[u8], &[u8]) -> Option<()> + 'a;

/// The pairs of a range, by their digests.
pub(super) struct Expected {
    file: Arc<File>,
    pub(super) pairs: HashMap<KeyDigest, PairDigest>,
    /// The keys with the lowest digests, which are a random sample.
    samples: BTreeMap<KeyDigest, Bytes>,
}

impl Expected {
    pub(super) async fn read(
        saved: &Saved,
        range: &KeyRange,
        is_exact: bool,
    ) -> Result<Self, CommandError> {
        let (file, range) = (Arc::clone(&saved.file), range.clone());
        let keys = if is_exact { saved.contents.keys.len() } else { 0 };
        let read = blocking(move || {
            let (mut pairs, mut samples) = (HashMap::with_capacity(keys), BTreeMap::new());
            visit_records(&file, &mut |record| {
                let digest = key_digest(&record.key);
                if record.version == 0 {
                    pairs.remove(&digest);
                } else if range.contains(&record.key) {
                    pairs.insert(digest, pair_digest(&record, is_exact));
                    samples.insert(digest, record.key);
                    if samples.len() > SAMPLES {
                        samples.pop_last();
                    }
                }
            })?;
            Some(Self { file, pairs, samples })
        });
        let failed = || format!("{} cannot be read a second time", saved.path.display());
        read.await.ok_or_else(|| CommandError::Etcd(failed()))
    }

    /// Splits the range that was read into adjacent ranges.
    pub(super) fn split(&self, range: &KeyRange) -> Vec<KeyRange> {
        let mut keys: Vec<_> = self.samples.values().filter(|key| **key > range.key).collect();
        keys.sort();
        let (mut rest, mut parts) = (range.clone(), Vec::new());
        for key in keys {
            parts.push(KeyRange::between(mem::replace(&mut rest.key, key.clone()), key.clone()));
        }
        parts.push(rest);
        parts
    }

    /// Returns one of the keys that are still in `pairs`.
    pub(super) async fn any_key(self) -> Bytes {
        blocking(move || {
            let mut found = Bytes::new();
            visit_records(&self.file, &mut |record| {
                if found.is_empty() && self.pairs.contains_key(&key_digest(&record.key)) {
                    found = record.key;
                }
            });
            found
        })
        .await
    }
}

pub(super) fn visit_records(file: &File, visit: &mut dyn FnMut(KeyChange)) -> Option<()> {
    let (pages, root) = Pages::open(file)?;
    let mut bucket = Vec::new();
    pages.descend(&pages.read(root)?, 0, &mut |name, value| {
        if name == b"key" {
            value.clone_into(&mut bucket);
        }
        Some(())
    })?;
    let top = match number::<8>(&bucket, 0)? {
        0 => bucket.get(16..)?.to_vec(),
        root => pages.read(root)?,
    };
    pages.descend(&top, 0, &mut |_, value| {
        let fields = fields(value)?;
        let [key, value] = [1, 5].map(|number| Bytes::copy_from_slice(field(&fields, number).1));
        let [create_revision, mod_revision, version, lease] =
            [2, 3, 4, 6].map(|number| field(&fields, number).0);
        let lease = lease.cast_signed();
        visit(KeyChange { key, value, mod_revision, create_revision, version, lease });
        Some(())
    })
}

struct Pages<'a> {
    file: &'a File,
    page_bytes: u64,
    /// How many more pages may be read: a tree without a cycle has each of them once.
    left: Cell<u64>,
}

impl<'a> Pages<'a> {
    /// Returns the pages of a file, and the root of its last transaction.
    fn open(file: &'a File) -> Option<(Self, u64)> {
        let page_bytes = number::<4>(&read_at(file, 0, 32)?, 24)?;
        let roots = [0, page_bytes].into_iter().filter_map(|at| {
            let meta = read_at(file, at + 16, 64)?;
            let is_intact = number::<8>(&meta, 56)? == fnv_1a(&meta[..56]);
            (number::<4>(&meta, 0)? == MAGIC && is_intact).then_some(())?;
            Some((number::<8>(&meta, 48)?, number::<8>(&meta, 16)?))
        });
        let left = Cell::new(file.metadata().ok()?.len().checked_div(page_bytes)?);
        Some((Self { file, page_bytes, left }, roots.max()?.1))
    }

    fn read(&self, id: u64) -> Option<Vec<u8>> {
        let at = id.checked_mul(self.page_bytes)?;
        let mut page = read_at(self.file, at, self.page_bytes)?;
        let overflow = number::<4>(&page, 12)?;
        self.left.set(self.left.get().checked_sub(1 + overflow)?);
        let overflow_bytes = Some(overflow * self.page_bytes).filter(|it| *it <= PAGE_BYTES_MAX)?;
        // Page by page, so that a damaged length ends at the end of the file.
        for offset in (0..overflow_bytes).step_by(page.len()) {
            page.extend(read_at(self.file, at + self.page_bytes + offset, self.page_bytes)?);
        }
        Some(page)
    }

    fn descend(&self, page: &[u8], depth: usize, visit: &mut Visit<'_>) -> Option<()> {
        let is_branch = number::<2>(page, 8)? == 1 && depth < DEPTH_MAX;
        for place in 1..=number::<2>(page, 10)? as usize {
            let element = page.get(16 * place..)?;
            if is_branch {
                self.descend(&self.read(number::<8>(element, 8)?)?, depth + 1, visit)?;
                continue;
            }
            let length = |at| number::<4>(element, at).map(|length| length as usize);
            let (key, rest) = element.get(length(4)?..)?.split_at_checked(length(8)?)?;
            visit(key, rest.get(..length(12)?)?)?;
        }
        Some(())
    }
}

/// Leaves the position of the file to the reader, which may be at work.
fn read_at(file: &File, at: u64, bytes: u64) -> Option<Vec<u8>> {
    let mut read = vec![0; usize::try_from(bytes).ok().filter(|bytes| *bytes <= 1 << 16)?];
    file.read_exact_at(&mut read, at).ok().map(|()| read)
}

/// Reads a little-endian number of `N` bytes.
fn number<const N: usize>(bytes: &[u8], at: usize) -> Option<u64> {
    Some(bytes.get(at..at + N)?.iter().rfold(0, |number, byte| number << 8 | u64::from(*byte)))
}
