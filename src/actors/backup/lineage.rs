//! Decides which backups the store descends from, which is the latest, and which expire. Pure.
//!
//! # Invariants
//! - A backup expires only if it is proven to be an earlier state of this store. The cluster ID is
//!   no proof, because the same member list bootstraps the same ID again after all data was lost.
//! - Backups are ordered by their log index. Their dates depend on a clock that may jump.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::types::{ClusterId, StoreRegistry};

/// How far in the future a backup's date may be before it is ignored as wrong. A correct date can
/// be slightly ahead: it is part of the file name, and is moved forward by a second if that name is
/// taken.
const FUTURE_SLACK: Duration = Duration::from_secs(5);

/// This node's store, after a linearizable read.
pub(super) struct Store {
    pub(super) cluster_id: ClusterId,
    pub(super) applied_index: u64,
    /// The store ID and the members' incarnations, which distinguish this store from others.
    pub(super) registry: StoreRegistry,
}

/// How a file relates to the store. This is stored on disk, so only append variants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Lineage {
    /// An earlier state of the store.
    Ancestor { index: u64 },
    /// A backup of another store, or of a state later than the one that this store was rolled back
    /// to.
    Foreign,
    /// Corrupt, in a newer format, or encrypted with an unknown key.
    Unreadable,
    /// Too short to hold any data.
    Empty,
}

impl Store {
    /// Returns the lineage of a backup with the same cluster ID.
    pub(super) fn lineage_of(&self, index: u64, theirs: &StoreRegistry) -> Lineage {
        let ours = &self.registry;
        let is_same_store = match ours.store_id.zip(theirs.store_id) {
            Some((ours, theirs)) => ours == theirs,
            // There is no store ID before command format 4. Compare the members' incarnations
            // instead, the random numbers that identify their data directories. Each is registered
            // in only one store, so one match is proof.
            None => {
                theirs.incarnations.iter().any(|(id, it)| ours.incarnations.get(id) == Some(it))
            }
        };
        if is_same_store && index <= self.applied_index {
            Lineage::Ancestor { index }
        } else {
            Lineage::Foreign
        }
    }
}

/// A file with the name of one of this node's backups.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Backup {
    pub(super) name: String,
    /// The date in its name, since 1970.
    pub(super) date: Duration,
    pub(super) lineage: Lineage,
}

impl Backup {
    /// Returns when the backup was started, unless its date is in the future.
    pub(super) fn started_at(&self, now: Duration) -> Option<Duration> {
        (self.date <= now.saturating_add(FUTURE_SLACK)).then_some(self.date)
    }

    /// Returns whether retention must leave it alone.
    pub(super) fn is_protected(&self) -> bool {
        matches!(self.lineage, Lineage::Foreign | Lineage::Unreadable)
    }

    fn index(&self) -> Option<u64> {
        match self.lineage {
            Lineage::Ancestor { index } => Some(index),
            _ => None,
        }
    }
}

/// Returns the backup of the store's latest state.
pub(super) fn last(backups: &[Backup], now: Duration) -> Option<&Backup> {
    let ancestors = backups.iter().filter(|it| it.index().is_some());
    ancestors.max_by_key(|it| (it.index(), it.started_at(now)))
}

/// Returns the backups to delete so that `keep` remain, apart from the protected ones.
pub(super) fn expired(backups: &[Backup], keep: usize, now: Duration) -> Vec<&Backup> {
    let mut own: Vec<_> = backups.iter().filter(|it| !it.is_protected()).collect();
    own.sort_by_key(|it| (it.index(), it.started_at(now)));
    own.truncate(own.len().saturating_sub(keep));
    own
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{NodeRegistry, StoreId};

    fn registry(store_id: Option<u128>, incarnations: &[(u64, u128)]) -> StoreRegistry {
        let incarnations = incarnations.iter().copied().collect();
        let nodes = NodeRegistry { incarnations, ..NodeRegistry::default() };
        StoreRegistry { store_id: store_id.map(StoreId), ..nodes.into() }
    }

    #[test]
    fn an_ancestor_has_the_store_id_or_a_member_in_common_and_is_not_ahead() {
        let ours = registry(Some(7), &[(2, 20), (4, 40)]);
        let store = Store { cluster_id: ClusterId(1), applied_index: 100, registry: ours };
        for (index, theirs, is_ancestor) in [
            (100, registry(Some(7), &[(1, 10)]), true),
            (101, registry(Some(7), &[(2, 20)]), false),
            (50, registry(Some(8), &[(2, 20)]), false),
            (50, registry(None, &[(1, 10), (2, 20)]), true),
            (50, registry(None, &[(1, 10), (2, 21)]), false),
            (50, registry(None, &[]), false),
        ] {
            let expected = if is_ancestor { Lineage::Ancestor { index } } else { Lineage::Foreign };
            assert_eq!(store.lineage_of(index, &theirs), expected, "{index} {theirs:?}");
        }
    }

    #[test]
    fn the_order_of_backups_does_not_depend_on_the_clock() {
        let at = Duration::from_secs;
        let backup =
            |name: &str, date, lineage| Backup { name: name.into(), date: at(date), lineage };
        let ancestor = |index| Lineage::Ancestor { index };
        // The clock was set back from 900 to 100.
        let backups = [
            backup("after", 100, ancestor(30)),
            backup("before", 900, ancestor(20)),
            backup("copy", 9_000, ancestor(30)),
            backup("empty", 950, Lineage::Empty),
            backup("foreign", 960, Lineage::Foreign),
            backup("unreadable", 1, Lineage::Unreadable),
        ];
        for now in [100, 1_000].map(at) {
            assert_eq!(last(&backups, now).map(|it| &it.name[..]), Some("after"));
            let names: Vec<_> = expired(&backups, 1, now).iter().map(|it| &it.name[..]).collect();
            assert_eq!(names, ["empty", "before", "copy"]);
        }
        assert_eq!(last(&backups[3..], at(1_000)), None);
        assert_eq!(backups[1].started_at(at(100)), None);
    }
}
