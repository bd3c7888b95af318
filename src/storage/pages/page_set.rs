//! A set of pages, used to detect a page that is referenced twice.

use super::PageError;

/// The number of meta pages, which belong to no tree.
const META_PAGES: u64 = 2;

/// A bitmap of pages.
pub(super) struct PageSet {
    bits: Vec<u64>,
}

impl PageSet {
    /// Creates an empty set for a file of this many pages.
    pub(super) fn new(pages: u64) -> Self {
        let words = usize::try_from(pages / 64 + 1).unwrap_or(0);
        Self { bits: vec![0; words] }
    }

    /// Returns whether `page` is in the set.
    pub(super) fn contains(&self, page: u64) -> bool {
        let word = usize::try_from(page / 64).ok().and_then(|word| self.bits.get(word));
        word.is_some_and(|word| word >> (page % 64) & 1 == 1)
    }

    /// Adds `count` pages from `first` on. Fails if one is already in the set.
    pub(super) fn insert(&mut self, first: u64, count: u64) -> Result<(), PageError> {
        for page in first..first + count {
            let corrupt = |reason| PageError::Page { page, reason };
            if page < META_PAGES || self.contains(page) {
                return Err(corrupt("it is used twice"));
            }
            let word = usize::try_from(page / 64).ok().and_then(|word| self.bits.get_mut(word));
            *word.ok_or_else(|| corrupt("it is beyond the last page"))? |= 1 << (page % 64);
        }
        Ok(())
    }
}
