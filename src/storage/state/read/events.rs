//! Reads the events of a range of revisions from the history.
//!
//! The history is spread over the generations in memory and the tables. Each source is in revision
//! order, and where two overlap they agree, so they are merged by revision.
//!
//! A staged delete adds tombstones at a past revision. Events are therefore read only up to the
//! revision before the first unfinished delete ([`View::settled_revision`]), below which the
//! history is final.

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

/// The size that an event counts in addition to its key and value.
const EVENT_OVERHEAD_BYTES: usize = 64;

/// Events in the order in which they happened.
#[derive(Debug, Default)]
pub struct EventPage {
    /// The events, each with its revision.
    pub events: Vec<(Revision, Event)>,
    /// Where the next page starts, or `None` if this is the last.
    pub next: Option<Revision>,
}

impl View {
    /// Returns the last main revision up to which the history is final. It is below the first
    /// unfinished staged delete.
    pub fn settled_revision(&self) -> u64 {
        self.deletes.first().map_or(self.revision, |delete| delete.revision - 1)
    }

    /// Returns the first main revision from which all events are still stored. That is the compact
    /// revision, or an earlier one while compacted versions have not been removed yet.
    pub fn first_complete_revision(&self) -> Result<u64, StorageError> {
        let removed = self.reader.tables().meta(self.reader.txn())?.compaction;
        let first = match removed.complete {
            true => removed.target,
            // The revision at the cursor may be partly removed.
            false => removed.cursor.main + u64::from(removed.cursor.sub > 0),
        };
        Ok(first.min(self.compact_revision))
    }

    /// Returns the events from revision `from` to the end of main revision `to`, up to about
    /// `bytes_max`. Returns at least one event if there is any.
    ///
    /// `from` must not be below [`first_complete_revision`](Self::first_complete_revision), and `to` must
    /// not be above [`settled_revision`](Self::settled_revision). Otherwise events would be
    /// missing.
    pub fn events(
        &self,
        from: Revision,
        to: u64,
        bytes_max: usize,
    ) -> Result<EventPage, StorageError> {
        debug_assert!(to <= self.settled_revision());
        self.written_events(from, to, bytes_max)
    }

    /// Like [`events`](Self::events), but the tombstones that are not written yet may be missing.
    pub(super) fn written_events(
        &self,
        from: Revision,
        to: u64,
        bytes_max: usize,
    ) -> Result<EventPage, StorageError> {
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

/// Merges the first events of each of several sources.
struct Merge {
    from: Revision,
    /// The end, exclusive.
    end: Revision,
    bytes_max: usize,
    found: BTreeMap<Revision, Event>,
    /// Every source has been read completely up to this revision, exclusive.
    complete_to: Revision,
}

impl Merge {
    fn new(from: Revision, to: u64, bytes_max: usize) -> Self {
        let end = Revision::new(to.saturating_add(1), 0);
        Self { from, end, bytes_max, found: BTreeMap::new(), complete_to: end }
    }

    /// Adds one event, and returns whether to read more from its source. `bytes` is the total for
    /// that source.
    fn take(&mut self, revision: Revision, event: Event, bytes: &mut usize) -> bool {
        *bytes += event_bytes(&event) + EVENT_OVERHEAD_BYTES;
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
        // These are few, and not in revision order.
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
                let reason = "a revision has the wrong length".to_owned();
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

/// Returns the size of an event's key and value.
pub(super) fn event_bytes(event: &Event) -> usize {
    match &event.kind {
        EventKind::Put { value, .. } => event.key.len() + value.len(),
        EventKind::Delete { .. } => event.key.len(),
    }
}

/// Returns the next possible revision.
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
