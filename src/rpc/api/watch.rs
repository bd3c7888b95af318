//! The watch protocol: a client keeps one long poll open for all its watches.
//!
//! Watches last as long as their connection. A failed call may have lost updates, so the client
//! then reconnects and recreates each watch from its last position.

use serde::{Deserialize, Serialize};

use crate::rpc::sizes::{PART_BYTES, WireSize};
use crate::types::{CreateWatch, WatchEvent, WatchId, WatchUpdate};

/// A request that creates or cancels the watches of this connection, or polls for their updates.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WatchRequest {
    /// The watches to create. If there are any, the response is sent immediately.
    pub create: Vec<CreateWatch>,
    /// The watches to cancel. They are cancelled before the others are created.
    pub cancel: Vec<WatchId>,
    /// How long to wait for updates, in milliseconds.
    pub wait_ms: u64,
    /// Whether the waiting poll should respond immediately, to report its progress. This call then
    /// responds immediately too.
    pub report: bool,
}

/// The response to a [`WatchRequest`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WatchResponse {
    /// The updates. It is empty if the wait timed out.
    pub updates: Vec<WatchUpdate>,
    /// The main revision up to which every watch of the connection has received all events. `None`
    /// while more events are pending.
    pub progress_revision: Option<u64>,
}

impl WireSize for WatchRequest {
    fn wire_bytes(&self) -> usize {
        let create = self.create.iter().map(|create| create.range.wire_bytes() + PART_BYTES);
        create.sum::<usize>() + self.cancel.len() * PART_BYTES
    }
}

impl WireSize for WatchEvent {
    fn wire_bytes(&self) -> usize {
        self.kv.wire_bytes() + self.prev_kv.as_ref().map_or(0, WireSize::wire_bytes)
    }
}

impl WireSize for WatchResponse {
    fn wire_bytes(&self) -> usize {
        let bytes = |update: &WatchUpdate| match update {
            WatchUpdate::Events { events, .. } => {
                events.iter().map(WireSize::wire_bytes).sum::<usize>() + PART_BYTES
            }
            WatchUpdate::Created { .. } | WatchUpdate::Ended { .. } => PART_BYTES,
        };
        self.updates.iter().map(bytes).sum()
    }
}
