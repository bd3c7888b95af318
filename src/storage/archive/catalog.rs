//! Derives from a listing which points can be restored, from which objects, and what may be
//! deleted. Pure.

use super::{Listed, LogName, Name};
use crate::types::archive::{Point, Restorable};

/// The objects of an archive. Each list is sorted.
#[derive(Clone, Debug, Default)]
pub struct Catalog {
    pub snapshots: Vec<Point>,
    pub parts: Vec<(Point, u64)>,
    /// The log objects, with their sizes.
    pub logs: Vec<(LogName, u64)>,
    pub bytes: u64,
}

/// A snapshot, and the log after it up to the next gap.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Chain {
    pub range: Restorable,
    /// Its last entry, which may be after its last point.
    pub last: u64,
}

impl FromIterator<(Name, u64)> for Catalog {
    fn from_iter<I: IntoIterator<Item = (Name, u64)>>(objects: I) -> Self {
        let mut catalog = Self::default();
        for (name, bytes) in objects {
            catalog.bytes = catalog.bytes.saturating_add(bytes);
            match name {
                Name::Snapshot(point) => catalog.snapshots.push(point),
                Name::Part(point, number) => catalog.parts.push((point, number)),
                Name::Log(log) => catalog.logs.push((log, bytes)),
            }
        }
        catalog.snapshots.sort_unstable();
        catalog.parts.sort_unstable();
        catalog.logs.sort_unstable();
        catalog
    }
}

impl FromIterator<Listed> for Catalog {
    fn from_iter<I: IntoIterator<Item = Listed>>(objects: I) -> Self {
        objects.into_iter().map(|it| (it.name, it.bytes)).collect()
    }
}

impl Catalog {
    /// Returns the log objects that end after `index`.
    pub fn after(&self, index: u64) -> &[(LogName, u64)] {
        &self.logs[self.logs.partition_point(|(log, _)| log.last <= index)..]
    }

    /// Returns the objects that continue the log after `index` without a gap.
    pub fn path(&self, mut index: u64) -> impl Iterator<Item = LogName> {
        self.after(index).iter().map(|(log, _)| *log).filter(move |log| {
            let continues = log.first <= index + 1 && index < log.last;
            index = if continues { log.last } else { index };
            continues
        })
    }

    pub fn chains(&self) -> Vec<Chain> {
        let mut chains: Vec<Chain> = Vec::new();
        for &from in &self.snapshots {
            if let Some(chain) = chains.last_mut().filter(|chain| chain.last >= from.index) {
                chain.range.to = chain.range.to.max(from);
                continue;
            }
            let (to, last) = self
                .path(from.index)
                .fold((from, from.index), |(to, _), log| (to.max(log.point), log.last));
            chains.push(Chain { range: Restorable { from, to }, last });
        }
        chains
    }

    /// Returns the objects that are not needed from `base` on. The snapshots come first, so that an
    /// interrupted deletion leaves none that looks complete.
    pub fn before(&self, base: Point) -> [Vec<Name>; 2] {
        let snapshots =
            self.snapshots.iter().filter(|it| **it < base).map(|it| Name::Snapshot(*it));
        let parts = self
            .parts
            .iter()
            .filter(|(of, _)| *of < base)
            .map(|(of, number)| Name::Part(*of, *number));
        let logs = self
            .logs
            .iter()
            .filter(|(log, _)| log.last < base.index)
            .map(|(log, _)| Name::Log(*log));
        [snapshots.collect(), parts.chain(logs).collect()]
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};

    use super::*;

    fn restorable(names: &[Name]) -> BTreeSet<u64> {
        let chains = names.iter().map(|name| (*name, 1)).collect::<Catalog>().chains();
        chains.iter().flat_map(|chain| chain.range.from.index..=chain.range.to.index).collect()
    }

    #[test]
    fn chains_cover_what_the_objects_allow_and_retention_keeps_every_later_point() {
        let at = |index| Point { index, revision: index, time_ms: index };
        for seed in 0..500 {
            let random = &mut StdRng::seed_from_u64(seed);
            let object = |_| match (random.random_range(1..80), random.random_range(0..9)) {
                (index, 8) => Name::Snapshot(at(index)),
                (first, more) => {
                    Name::Log(LogName { first, last: first + more, point: at(first + more) })
                }
            };
            let (mut names, mut expected) = (Vec::from_iter((0..30).map(object)), BTreeSet::new());
            for index in 1..99 {
                let is_logged = names.iter().any(
                    |it| matches!(it, Name::Log(log) if (log.first..=log.last).contains(&index)),
                );
                if names.contains(&Name::Snapshot(at(index)))
                    || is_logged && expected.contains(&(index - 1))
                {
                    expected.insert(index);
                }
            }
            assert_eq!(restorable(&names), expected, "seed {seed}");

            let (catalog, time): (Catalog, _) =
                (names.iter().map(|name| (*name, 1)).collect(), seed % 120);
            let deleted = catalog
                .snapshots
                .iter()
                .rfind(|it| it.time_ms <= time)
                .map(|base| catalog.before(*base).concat())
                .unwrap_or_default();
            names.retain(|name| !deleted.contains(name));
            let left = restorable(&names);
            assert!(
                left.range(time..).eq(expected.range(time..)) && left.last() == expected.last(),
                "seed {seed}"
            );
            assert!(
                names
                    .iter()
                    .filter(|it| matches!(it, Name::Snapshot(at) if at.time_ms <= time))
                    .collect::<BTreeSet<_>>()
                    .len()
                    <= 1
            );
        }
    }
}
