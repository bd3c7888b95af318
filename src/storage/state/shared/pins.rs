//! Delays the removal of compacted history for readers that began before the compaction.
//!
//! A pin is only a request. What a reader may read is decided by its own view
//! ([`View::expose_compacted`](crate::storage::state::View::expose_compacted)).

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::clock::monotonic;
use crate::sync::Mutex;

/// How long a pin holds without being renewed.
const HOLD_MAX: Duration = Duration::from_secs(30);

/// The pins of one state. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct HistoryPins(Arc<Mutex<Pins>>);

#[derive(Debug, Default)]
struct Pins {
    next: u64,
    /// Whether nothing is ever removed.
    is_permanent: bool,
    /// The revision of each pin (`None` for a pause), and the time of its last renewal.
    held: HashMap<u64, (Option<u64>, Instant)>,
}

/// Keeps a revision stored until it is dropped.
#[derive(Debug)]
pub struct HistoryPin {
    pins: HistoryPins,
    id: u64,
}

impl HistoryPins {
    /// Pins that keep all history for as long as the state is open.
    pub(crate) fn permanent() -> Self {
        Self(Arc::new(Mutex::new(Pins { is_permanent: true, ..Pins::default() })))
    }

    /// Pins `revision` and all later ones.
    pub fn pin(&self, revision: u64) -> HistoryPin {
        self.hold(Some(revision))
    }

    /// Stops all removal, including that of a compaction that has begun.
    pub(crate) fn pause(&self) -> HistoryPin {
        self.hold(None)
    }

    fn hold(&self, revision: Option<u64>) -> HistoryPin {
        let mut pins = self.0.lock();
        let id = pins.next;
        pins.next += 1;
        pins.held.insert(id, (revision, monotonic()));
        HistoryPin { pins: self.clone(), id }
    }

    /// Releases all pins, because the space is needed.
    pub fn release_all(&self) {
        self.0.lock().held.clear();
    }

    /// Returns the revision up to which history may be removed, given that it is compacted at
    /// `compacted`. Returns `None` during a pause.
    pub(crate) fn limit(&self, compacted: u64) -> Option<u64> {
        let pins = self.0.lock();
        if pins.is_permanent {
            return None;
        }
        let mut held = pins.held.values().filter(|(_, renewed)| renewed.elapsed() < HOLD_MAX);
        held.try_fold(compacted, |limit, (revision, _)| Some(limit.min((*revision)?)))
    }
}

impl HistoryPin {
    /// Reports that the reader has made progress.
    pub fn renew(&self) {
        if let Some((_, renewed)) = self.pins.0.lock().held.get_mut(&self.id) {
            *renewed = monotonic();
        }
    }
}

impl Drop for HistoryPin {
    fn drop(&mut self) {
        self.pins.0.lock().held.remove(&self.id);
    }
}
