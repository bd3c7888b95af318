//! What happened, read from the history: the events of a range of revisions.
//!
//! History lies in the generations in memory and in the tables.
//! Each is in the order of revisions, and what two of them have
//! is the same, so they are merged by revision. Tombstones of staged deletes were written at a
//! revision of the past: up to the first delete that is still being written out nothing more can
//! come, and no further are events read ([`View::settled_revision`]).

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;

use super::view::View;
use crate::storage::StorageError;
use crate::storage::layout::Table;
use crate::storage::layout::history::HistoryRecord;
use crate::storage::layout::version::{decode_revision, encode_revision};
use crate::storage::state::memory::memtable::{Generation, MemoryRecord};

use crate::storage::state::records::checked::CheckedTable;
use crate::storage::state::records::tables::TableReader;
use crate::types::{Event, EventKind, Revision};

/// What an event counts beside its key and value, in bytes.
const EVENT_OVERHEAD_BYTES: usize = 64;

/// Events in the order in which they happened.
#[derive(Debug, Default)]
pub struct EventPage {
    /// Each with the place of its change.
    pub events: Vec<(Revision, Event)>,
    /// Where to read on; none when all that was asked for is here.
    pub next: Option<Revision>,
}

impl View {
    /// The last main revision up to which every event is known: below the first delete that is still
    /// being written out.
    pub fn settled_revision(&self) -> u64 {
        self.deletes.first().map_or(self.revision, |delete| delete.revision - 1)
    }

    /// The first main revision from which on every event is there: the compact revision, or an earlier
    /// one as long as what was compacted is not removed.
    pub fn first_whole_revision(&self) -> Result<u64, StorageError> {
        let removed = self.reader.tables().meta(self.reader.txn())?.compaction;
        let first = match removed.complete {
            true => removed.target,
            // Of the revision that the removal has come to, a part may be gone.
            false => removed.cursor.main + u64::from(removed.cursor.sub > 0),
        };
        Ok(first.min(self.compact_revision))
    }

    /// The events from the change `from` to the end of main revision `to`, until there are about
    /// `bytes_max` of them; at least one, if there is any.
    ///
    /// `from` must not lie below [`first_whole_revision`](Self::first_whole_revision), nor `to` above [`settled_revision`](Self::settled_revision): events would be missing.
    pub fn events(
        &self,
        from: Revision,
        to: u64,
        bytes_max: usize,
    ) -> Result<EventPage, StorageError> {
        debug_assert!(to <= self.settled_revision());
        let mut merge = Merge::new(from, to, bytes_max);
        for generation in self.generations.iter().flatten() {
            merge.take_memory(generation);
        }
        let reader = &self.reader;
        merge.take_table(reader, reader.tables().table(Table::History))?;
        merge.take_table(reader, reader.tables().table(Table::Tombstones))?;

        Ok(merge.finish())
    }
}

/// Events from several sources, each of which gives its first ones.
struct Merge {
    from: Revision,
    /// The end, exclusive.
    end: Revision,
    bytes_max: usize,
    found: BTreeMap<Revision, Event>,
    /// No source has any between what it gave and this, exclusive.
    complete_to: Revision,
}

impl Merge {
    fn new(from: Revision, to: u64, bytes_max: usize) -> Self {
        let end = Revision::new(to.saturating_add(1), 0);
        Self { from, end, bytes_max, found: BTreeMap::new(), complete_to: end }
    }

    /// Takes one event; returns whether its source may give more. `bytes` counts what the source gave.
    fn take(&mut self, revision: Revision, event: Event, bytes: &mut usize) -> bool {
        let value = match &event.kind {
            EventKind::Put { value, .. } => value.len(),
            EventKind::Delete { .. } => 0,
        };
        *bytes += event.key.len() + value + EVENT_OVERHEAD_BYTES;
        self.found.insert(revision, event);
        if *bytes < self.bytes_max {
            return true;
        }
        self.complete_to = self.complete_to.min(after(revision));
        false
    }

    fn take_memory(&mut self, generation: &Generation) {
        let contents = generation.read();
        let mut bytes = 0;
        for record in contents.records_from(self.from) {
            let revision = record.version.revision;
            if revision >= self.end || !self.take(revision, event_in_memory(record), &mut bytes) {
                break;
            }
        }
        // Few, and in no order of their own.
        for record in contents.staged_records() {
            let revision = record.version.revision;
            if (self.from..self.end).contains(&revision) {
                self.found.insert(revision, event_in_memory(record));
            }
        }
    }

    fn take_table(
        &mut self,
        reader: &TableReader,
        table: &CheckedTable,
    ) -> Result<(), StorageError> {
        let (from, end) = (encode_revision(self.from), encode_revision(self.end));
        let bounds = (Bound::Included(&from[..]), Bound::Excluded(&end[..]));
        let mut bytes = 0;
        for record in table.range(reader.txn(), bounds)? {
            let (key, value) = record?;
            let Some(key) = key.first_chunk() else {
                let reason = "a revision of another length".to_owned();
                return Err(reader.tables().broken(Table::History, reason));
            };
            let revision = decode_revision(key);
            let event = event_of(revision, reader.tables().decode_history(value)?);
            if !self.take(revision, event, &mut bytes) {
                break;
            }
        }
        Ok(())
    }

    fn finish(mut self) -> EventPage {
        let later = self.found.split_off(&self.complete_to);
        let is_all = later.is_empty() && self.complete_to == self.end;
        let next = (!is_all).then_some(self.complete_to);
        EventPage { events: self.found.into_iter().collect(), next }
    }
}

/// The place right after a change.
fn after(revision: Revision) -> Revision {
    match revision.sub.checked_add(1) {
        Some(sub) => Revision::new(revision.main, sub),
        None => Revision::new(revision.main + 1, 0),
    }
}

fn event_in_memory(record: &MemoryRecord) -> Event {
    let revision = record.version.revision;
    let kind = match record.version.existing() {
        Some(meta) => EventKind::Put { meta, value: record.value.clone() },
        None => EventKind::Delete { revision },
    };
    Event { key: record.key.clone(), kind }
}

fn event_of(revision: Revision, record: HistoryRecord<'_>) -> Event {
    let kind = match record.version.live {
        Some(live) => EventKind::Put {
            meta: live.meta(revision),
            value: Bytes::copy_from_slice(record.value),
        },
        None => EventKind::Delete { revision },
    };
    Event { key: Bytes::copy_from_slice(record.key), kind }
}
