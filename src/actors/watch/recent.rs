//! A cache of the events of recent revisions, shared by all watches.

use std::collections::VecDeque;
use std::sync::Arc;

use crate::types::{Event, EventKind};

/// The maximum size of the cached keys and values.
const BYTES_MAX: usize = 16 << 20;
/// A larger revision is not cached. Each watch reads it from the history.
pub(super) const REVISION_BYTES_MAX: usize = 1 << 20;
/// The size added to each event besides its key and value, in bytes.
const EVENT_OVERHEAD_BYTES: usize = 128;

/// All events of one main revision, in order.
pub(super) type RevisionEvents = Arc<[Event]>;

/// The cache. Revisions are added in order, and those that changed no key are omitted.
#[derive(Default)]
pub(super) struct RecentEvents {
    revisions: VecDeque<(u64, RevisionEvents)>,
    bytes: usize,
}

pub(super) fn bytes_of(events: &[Event]) -> usize {
    let bytes = |event: &Event| {
        let value = match &event.kind {
            EventKind::Put { value, .. } => value.len(),
            EventKind::Delete { .. } => 0,
        };
        event.key.len() + value + EVENT_OVERHEAD_BYTES
    };
    events.iter().map(bytes).sum()
}

impl RecentEvents {
    /// Adds a revision, and evicts the oldest ones to make space.
    pub(super) fn push(&mut self, revision: u64, events: RevisionEvents) {
        self.bytes += bytes_of(&events);
        self.revisions.push_back((revision, events));
        while self.bytes > BYTES_MAX {
            let Some((_, oldest)) = self.revisions.pop_front() else { return };
            self.bytes -= bytes_of(&oldest);
        }
    }

    /// Returns the events of a revision, if they are still cached.
    pub(super) fn get(&self, revision: u64) -> Option<RevisionEvents> {
        let position = self.revisions.binary_search_by_key(&revision, |(known, _)| *known).ok()?;
        Some(Arc::clone(&self.revisions[position].1))
    }

    /// Evicts everything.
    pub(super) fn clear(&mut self) {
        *self = Self::default();
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::types::Revision;

    #[test]
    fn the_cache_is_bounded_and_evicts_the_oldest_first() {
        let mut recent = RecentEvents::default();
        for revision in 1..=64 {
            let kind = EventKind::Delete { revision: Revision::new(revision, 0) };
            let key = Bytes::from(vec![b'k'; REVISION_BYTES_MAX / 2]);
            recent.push(revision, Arc::new([Event { key, kind }]));
        }
        assert!(recent.bytes <= BYTES_MAX);
        assert!(recent.get(1).is_none() && recent.get(64).is_some());
        recent.clear();
        assert!(recent.get(64).is_none() && recent.bytes == 0);
    }
}
