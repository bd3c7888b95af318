//! Finds the watches on a key without scanning all watches.
//!
//! Watches on single keys and on prefixes are found by hashing the key, and each of its prefixes
//! whose length some watched prefix has. Any other range is indexed under the common prefix of its
//! bounds, which all of its keys share.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;

use super::one_watch::Watch;
use super::quota::WatchQuota;
use crate::types::{KeyRange, Principal, WatchEnd};

/// All watches of a node, indexed by their ranges.
#[derive(Default)]
pub(super) struct WatchIndex {
    keys: HashMap<Bytes, Vec<Arc<Watch>>>,
    /// Grouped by the length of the prefix.
    prefixes: BTreeMap<usize, HashMap<Bytes, Vec<Arc<Watch>>>>,
    quota: WatchQuota,
}

/// The shape of a range.
enum Shape<'a> {
    Key(&'a Bytes),
    Prefix(Bytes),
    /// Any other range, with the common prefix of its bounds.
    Other(Bytes),
}

fn shape(range: &KeyRange) -> Shape<'_> {
    if range.is_single() {
        Shape::Key(&range.key)
    } else if *range == KeyRange::all() {
        Shape::Prefix(Bytes::new())
    } else if let Some(prefix) = range.as_prefix() {
        Shape::Prefix(prefix.clone())
    } else {
        let common = range.key.iter().zip(&range.range_end).take_while(|(one, other)| one == other);
        let has_end = range.range_end != [0][..];
        Shape::Other(range.key.slice(..if has_end { common.count() } else { 0 }))
    }
}

impl WatchIndex {
    /// Returns the number of watches.
    pub(super) fn len(&self) -> usize {
        self.quota.watches()
    }

    /// Rejects a watch on this range if it would exceed a quota.
    pub(super) fn check_quota(&self, range: &KeyRange, user: &Principal) -> Result<(), WatchEnd> {
        self.quota.check(user, matches!(shape(range), Shape::Other(_)))
    }

    pub(super) fn add(&mut self, watch: Arc<Watch>) {
        self.quota.add(watch.user(), matches!(shape(&watch.range), Shape::Other(_)));
        match shape(&watch.range) {
            Shape::Key(key) => put(self.keys.entry(key.clone()).or_default(), watch),
            Shape::Prefix(prefix) | Shape::Other(prefix) => {
                let of_length = self.prefixes.entry(prefix.len()).or_default();
                put(of_length.entry(prefix).or_default(), watch);
            }
        }
    }

    pub(super) fn remove(&mut self, watch: &Arc<Watch>) {
        let taken = match shape(&watch.range) {
            Shape::Key(key) => take(&mut self.keys, key, watch),
            Shape::Prefix(prefix) | Shape::Other(prefix) => {
                let Some(of_length) = self.prefixes.get_mut(&prefix.len()) else { return };
                let taken = take(of_length, &prefix, watch);
                if of_length.is_empty() {
                    self.prefixes.remove(&prefix.len());
                }
                taken
            }
        };
        if taken {
            self.quota.remove(watch.user(), matches!(shape(&watch.range), Shape::Other(_)));
        }
    }

    /// Calls `visit` with each watch whose range contains `key`.
    pub(super) fn visit(&self, key: &[u8], visit: &mut dyn FnMut(&Arc<Watch>)) {
        self.keys.get(key).into_iter().flatten().for_each(&mut *visit);
        for (length, prefixes) in self.prefixes.range(..=key.len()) {
            let watches = prefixes.get(&key[..*length]).into_iter().flatten();
            watches.filter(|watch| watch.range.contains(key)).for_each(&mut *visit);
        }
    }

    /// Calls `visit` with every watch.
    pub(super) fn visit_all(&self, visit: &mut dyn FnMut(&Arc<Watch>)) {
        let prefixes = self.prefixes.values().flat_map(HashMap::values);
        self.keys.values().chain(prefixes).flatten().for_each(visit);
    }
}

fn take(watches: &mut HashMap<Bytes, Vec<Arc<Watch>>>, key: &Bytes, watch: &Arc<Watch>) -> bool {
    let Some(of_key) = watches.get_mut(key) else { return false };
    let taken = take_from(of_key, watch);
    if of_key.is_empty() {
        watches.remove(key);
    }
    taken
}

fn put(watches: &mut Vec<Arc<Watch>>, watch: Arc<Watch>) {
    watch.slot.store(watches.len(), Ordering::Relaxed);
    watches.push(watch);
}

/// Removes a watch from its list in constant time, because one key may have a million watches.
fn take_from(watches: &mut Vec<Arc<Watch>>, watch: &Arc<Watch>) -> bool {
    let slot = watch.slot.load(Ordering::Relaxed);
    if !watches.get(slot).is_some_and(|known| Arc::ptr_eq(known, watch)) {
        return false;
    }
    watches.swap_remove(slot);
    if let Some(moved) = watches.get(slot) {
        moved.slot.store(slot, Ordering::Relaxed);
    }
    true
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::CreateWatch;

    fn watch(id: u64, range: KeyRange) -> Arc<Watch> {
        Watch::new(CreateWatch::new(id, range), Arc::default())
    }

    fn found(index: &WatchIndex, key: &str) -> Vec<u64> {
        let mut ids = Vec::new();
        index.visit(key.as_bytes(), &mut |watch| ids.push(watch.id));
        ids.sort_unstable();
        ids
    }

    #[test]
    fn watches_of_one_key_can_be_removed_in_any_order() {
        let mut index = WatchIndex::default();
        let watches: Vec<_> = (0..8).map(|id| watch(id, KeyRange::single("k"))).collect();
        watches.iter().for_each(|watch| index.add(watch.clone()));
        for (gone, left) in [(0, 7), (7, 6), (3, 5), (3, 5), (5, 4)] {
            index.remove(&watches[gone]);
            assert_eq!((index.len(), found(&index, "k").len()), (left, left));
        }
        assert_eq!(found(&index, "k"), [1, 2, 4, 6]);
    }

    #[test]
    fn a_key_finds_exactly_the_watches_whose_range_has_it() {
        let ranges = [
            KeyRange::single("a/b"),
            KeyRange::prefix("a/"),
            KeyRange::all(),
            KeyRange::between("a", "b"),
            KeyRange::from("c"),
            KeyRange::prefix("a/b"),
        ];
        let watches: Vec<_> =
            (0..).zip(ranges.clone()).map(|(id, range)| watch(id, range)).collect();
        let mut index = WatchIndex::default();
        watches.iter().for_each(|watch| index.add(watch.clone()));
        for key in ["a", "a/", "a/b", "a/bc", "a/c", "b", "c", "z", "\0"] {
            let expected: Vec<u64> = (0..)
                .zip(&ranges)
                .filter(|(_, range)| range.contains(key.as_bytes()))
                .map(|(id, _)| id)
                .collect();
            assert_eq!(found(&index, key), expected, "{key:?}");
        }
        for watch in &watches {
            index.remove(watch);
            index.remove(watch);
        }
        assert_eq!(index.len(), 0);
        assert!(found(&index, "a/b").is_empty());
        assert!(index.keys.is_empty() && index.prefixes.is_empty());
    }
}
