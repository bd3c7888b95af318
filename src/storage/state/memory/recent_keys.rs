//! The newest versions of the keys that were written last, for the one who applies.
//!
//! Control planes write the same keys again and again, and every write asks for the version before it.
//! Here that is one step in memory, instead of a search through the memory table and LMDB.
//!
//! # What must stay true
//! - What is said of a key is what the tables would say of it at the revision that is applied. Whoever
//!   replaces the state empties this. Empty is always right.
//! - It holds at most two generations of [`KEYS_MAX`] keys of [`KEY_BYTES_MAX`] bytes.

use std::collections::HashMap;

use crate::machine::Change;
use crate::types::VersionMeta;

/// Keys of one generation.
const KEYS_MAX: usize = 16_384;
/// A longer key is looked for in the tables.
const KEY_BYTES_MAX: usize = 256;

/// The newest version of each key; none of one that was deleted.
type Generation = HashMap<Box<[u8]>, Option<VersionMeta>>;

/// See the module's head.
#[derive(Debug, Default)]
pub(crate) struct RecentKeys {
    young: Generation,
    /// Forgotten when `young` is full, which takes its place.
    old: Generation,
}

impl RecentKeys {
    /// The newest version of a key, or that it was deleted; none when nothing is known of it.
    pub(crate) fn get(&self, key: &[u8]) -> Option<Option<VersionMeta>> {
        self.young.get(key).or_else(|| self.old.get(key)).copied()
    }

    /// Takes note of what a command changed.
    pub(crate) fn note(&mut self, changes: &[Change]) {
        for change in changes {
            match change {
                Change::Put { key, meta, .. } => self.set(key, Some(*meta)),
                Change::Delete { key, .. } => self.set(key, None),
                // Written at a revision of the past: there may be a later version.
                Change::WriteTombstone { key, .. } => self.forget(key),
                _ => {}
            }
        }
    }

    fn set(&mut self, key: &[u8], newest: Option<VersionMeta>) {
        if let Some(known) = self.young.get_mut(key) {
            *known = newest;
            return;
        }
        if key.len() > KEY_BYTES_MAX {
            return;
        }
        if self.young.len() == KEYS_MAX {
            self.old = std::mem::take(&mut self.young);
        }
        // A copy: a slice of the command would keep all of the command.
        self.young.insert(key.into(), newest);
    }

    fn forget(&mut self, key: &[u8]) {
        self.young.remove(key);
        self.old.remove(key);
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::types::Revision;

    fn put(key: impl Into<Bytes>, main: u64) -> Change {
        let mod_revision = Revision::new(main, 0);
        let meta = VersionMeta { create_revision: 2, mod_revision, version: main, lease: 0 };
        Change::Put { key: key.into(), meta, value: Bytes::new() }
    }

    fn seen(recent: &RecentKeys, key: &[u8]) -> Option<Option<u64>> {
        recent.get(key).map(|newest| newest.map(|meta| meta.mod_revision.main))
    }

    #[test]
    fn the_last_change_of_a_key_counts() {
        let mut recent = RecentKeys::default();
        assert_eq!(seen(&recent, b"a"), None);
        recent.note(&[put("a", 2), put("b", 3), put("a", 4)]);
        assert_eq!((seen(&recent, b"a"), seen(&recent, b"b")), (Some(Some(4)), Some(Some(3))));
        let (key, revision) = (Bytes::from("a"), Revision::new(5, 0));
        recent.note(&[Change::Delete { key: key.clone(), revision }]);
        assert_eq!(seen(&recent, b"a"), Some(None));
        recent.note(&[put("a", 7), Change::WriteTombstone { key, revision }]);
        assert_eq!(seen(&recent, b"a"), None, "the tables know which is later");
    }

    #[test]
    fn it_is_bounded_and_keeps_what_was_written_last() {
        let mut recent = RecentKeys::default();
        let keys = 5 * KEYS_MAX as u64 + 1;
        for main in 0..keys {
            recent.note(&[put(main.to_be_bytes().to_vec(), main)]);
        }
        assert_eq!(recent.young.len() + recent.old.len(), KEYS_MAX + 1);
        assert_eq!(seen(&recent, &(keys - 1).to_be_bytes()), Some(Some(keys - 1)));
        assert_eq!(seen(&recent, &0_u64.to_be_bytes()), None);
        // What is written again while it is old is not forgotten with it, nor told as it was.
        let old = keys - 2;
        recent.note(&[put(old.to_be_bytes().to_vec(), keys)]);
        assert_eq!(seen(&recent, &old.to_be_bytes()), Some(Some(keys)));
        let long = vec![b'k'; KEY_BYTES_MAX + 1];
        recent.note(&[put(long.clone(), 2)]);
        assert_eq!(seen(&recent, &long), None);
    }
}
