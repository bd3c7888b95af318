//! The leader's evidence about each object of the archive. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::Instant;

use crate::storage::archive::{Catalog, Listed, Name};
use crate::types::archive::Point;

/// A listing of this many objects is one request.
const PAGE_OBJECTS: usize = 900;

#[derive(Default)]
pub(super) struct Inventory {
    objects: BTreeMap<Name, Object>,
    /// The snapshots that are listed, whether or not they are usable.
    pub(super) snapshots: BTreeMap<Point, Snapshot>,
}

#[derive(Clone, Copy)]
struct Object {
    bytes: u64,
    version: u32,
    state: State,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum State {
    Unread,
    /// It has been overwritten since an earlier listing.
    Changed,
    Intact,
    Damaged,
}

pub(super) struct Snapshot {
    /// Zero until its manifest has been read.
    pub(super) parts: u64,
    pub(super) is_sealed: Option<bool>,
    /// It was at least this old at that moment. No wall clock is involved.
    pub(super) age: (Duration, Instant),
}

impl Snapshot {
    pub(super) fn age_at(&self, now: Instant) -> Duration {
        self.age.0.saturating_add(now.duration_since(self.age.1))
    }
}

impl Inventory {
    /// Returns the index from which a listing covers the current chain, and fills a page.
    pub(super) fn recent_start(&self) -> u64 {
        let page =
            self.objects.keys().nth_back(PAGE_OBJECTS).filter(|it| matches!(it, Name::Log(_)));
        page.map_or(0, |name| name.index()).min(self.newest().map_or(0, |it| it.index))
    }

    /// Takes in a listing that has every snapshot, and the log from `start` on.
    pub(super) fn update(&mut self, listing: Vec<Listed>, start: u64, now: Instant) {
        let listed =
            Vec::from_iter(listing.into_iter().map(|Listed { name, bytes, version, .. }| {
                let state = match self.objects.get(&name) {
                    Some(known) if (known.bytes, known.version) == (bytes, version) => known.state,
                    Some(_) => State::Changed,
                    None => State::Unread,
                };
                if let Name::Snapshot(point) = name {
                    let unread = Snapshot { parts: 0, is_sealed: None, age: (Duration::ZERO, now) };
                    self.snapshots.entry(point).or_insert(unread);
                }
                (name, Object { bytes, version, state })
            }));
        self.objects.retain(|name, _| matches!(name, Name::Log(log) if log.last < start));
        self.objects.extend(listed);
        self.snapshots.retain(|point, _| self.objects.contains_key(&Name::Snapshot(*point)));
    }

    pub(super) fn newest(&self) -> Option<Point> {
        self.snapshots.keys().next_back().copied()
    }

    /// Returns whether an object belongs to the newest snapshot or the log after it.
    pub(super) fn is_current(&self, name: Name) -> bool {
        self.newest().is_some_and(|newest| match name {
            Name::Snapshot(point) | Name::Part(point, _) => point == newest,
            Name::Log(log) => log.last > newest.index,
        })
    }

    /// Returns the number and the size of the current objects.
    pub(super) fn current_size(&self) -> (u64, u64) {
        let current = self.objects.iter().filter(|(name, _)| self.is_current(**name));
        current.fold((0, 0), |(count, bytes), (_, it)| (count + 1, it.bytes.saturating_add(bytes)))
    }

    /// Returns the objects to read back: manifests, the current objects, and any that has changed.
    pub(super) fn unread(&self) -> Vec<Name> {
        let due = self.objects.iter().filter(|(name, object)| match object.state {
            State::Unread => matches!(name, Name::Snapshot(_)) || self.is_current(**name),
            State::Changed => true,
            State::Intact | State::Damaged => false,
        });
        due.map(|(name, _)| *name).collect()
    }

    pub(super) fn set(&mut self, name: Name, state: State) {
        self.objects.entry(name).and_modify(|object| object.state = state);
    }

    pub(super) fn forget_reads(&mut self) {
        for object in self.objects.values_mut().filter(|it| it.state == State::Intact) {
            object.state = State::Unread;
        }
    }

    /// Returns the damaged objects, and the first missing part of each snapshot.
    pub(super) fn unusable(&self) -> BTreeSet<Name> {
        let damaged = self.objects.iter().filter(|(_, it)| it.state == State::Damaged);
        let missing = self.snapshots.iter().filter_map(|(point, snapshot)| {
            (0..snapshot.parts)
                .map(|it| Name::Part(*point, it))
                .find(|it| !self.objects.contains_key(it))
        });
        damaged.map(|(name, _)| *name).chain(missing).collect()
    }

    pub(super) fn listed(&self) -> Catalog {
        self.objects.iter().map(|(name, object)| (*name, object.bytes)).collect()
    }

    /// Returns the objects that a restore can use, as far as is known.
    pub(super) fn usable(&self) -> Catalog {
        let (mut catalog, unusable) = (self.listed(), self.unusable());
        catalog.logs.retain(|(log, _)| !unusable.contains(&Name::Log(*log)));
        for name in unusable {
            if let Name::Snapshot(point) | Name::Part(point, _) = name {
                catalog.snapshots.retain(|it| *it != point);
            }
        }
        catalog
    }
}
