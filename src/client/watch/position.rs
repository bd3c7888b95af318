//! The position of a watch: where to resume after an interruption, and which events were already
//! delivered.

use crate::types::WatchEvent;

/// A position between two events.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Position {
    /// The first main revision that was not delivered completely, or 0 if it is not known yet.
    next: u64,
    /// The number of delivered events of that revision.
    delivered: usize,
    /// How many of those the node will send again, because the watch was recreated at `next`.
    skip: usize,
}

impl Position {
    /// Returns the position before the first event of `revision`. With 0, the position is set when
    /// the node creates the watch.
    pub(super) fn before(revision: u64) -> Self {
        Self { next: revision, delivered: 0, skip: 0 }
    }

    /// Returns the start revision for recreating the watch on a node, and prepares to skip the
    /// duplicates.
    pub(super) fn resume(&mut self) -> u64 {
        self.skip = self.delivered;
        self.next
    }

    /// Records that the node created the watch at `revision`.
    pub(super) fn created(&mut self, revision: u64) {
        if self.next == 0 {
            self.next = revision + 1;
        }
    }

    /// Records that all events up to `revision` were delivered.
    pub(super) fn reached(&mut self, revision: u64) {
        if self.next <= revision {
            *self = Self::before(revision + 1);
        }
    }

    /// Removes the already delivered events from `events`, and advances past the rest. `is_part`
    /// says whether the last revision continues in the next update.
    pub(super) fn advance(&mut self, events: &mut Vec<WatchEvent>, is_part: bool) {
        let Some(last) = events.last().map(|event| event.kv.mod_revision) else { return };
        events.retain(|event| self.is_new(event.kv.mod_revision));
        if !is_part {
            self.reached(last);
        }
    }

    fn is_new(&mut self, revision: u64) -> bool {
        if revision < self.next {
            return false;
        }
        if revision > self.next {
            *self = Self::before(revision);
        }
        if self.skip > 0 {
            self.skip -= 1;
            return false;
        }
        self.delivered += 1;
        true
    }

    /// Returns the main revision up to which all events were delivered.
    pub(super) fn delivered_through(&self) -> u64 {
        self.next.saturating_sub(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::KeyValue;

    fn events(revisions: &[(u64, &'static str)]) -> Vec<WatchEvent> {
        let event = |(mod_revision, key): &(u64, &'static str)| WatchEvent {
            is_delete: false,
            kv: KeyValue {
                key: (*key).into(),
                value: "v".into(),
                create_revision: *mod_revision,
                mod_revision: *mod_revision,
                version: 1,
                lease: 0,
            },
            prev_kv: None,
        };
        revisions.iter().map(event).collect()
    }

    fn keys(events: &[WatchEvent]) -> Vec<&[u8]> {
        events.iter().map(|event| &event.kv.key[..]).collect()
    }

    #[test]
    fn a_watch_without_a_start_revision_begins_after_its_creation() {
        let mut position = Position::before(0);
        position.created(7);
        assert_eq!((position.resume(), position.delivered_through()), (8, 7));
    }

    #[test]
    fn an_interruption_within_a_revision_delivers_each_event_once() {
        let mut position = Position::before(5);
        let mut first = events(&[(5, "a"), (6, "b"), (6, "c")]);
        position.advance(&mut first, true);
        assert_eq!((first.len(), position.delivered_through()), (3, 5));

        assert_eq!(position.resume(), 6);
        let mut part = events(&[(6, "b")]);
        position.advance(&mut part, true);
        assert!(part.is_empty());
        // The watch is interrupted again before a new event arrives.
        assert_eq!(position.resume(), 6);
        let mut rest = events(&[(6, "b"), (6, "c"), (6, "d"), (9, "e")]);
        position.advance(&mut rest, false);
        assert_eq!(keys(&rest), [b"d", b"e"]);
        assert_eq!(position.resume(), 10);
    }

    #[test]
    fn progress_never_moves_a_watch_back() {
        let mut position = Position::before(5);
        position.reached(9);
        position.reached(7);
        assert_eq!(position.resume(), 10);
    }
}
