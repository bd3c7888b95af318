//! The batches of events that a watch delivers.

use crate::types::WatchEvent;

/// A batch of watch events.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Changes {
    /// The changes, in the order in which they happened.
    pub events: Vec<WatchEvent>,
    /// The revision up to and including which all events have been delivered. To resume, watch from
    /// the next revision. It is lower than the last event's revision while more events of that
    /// revision are pending.
    pub revision: u64,
}
