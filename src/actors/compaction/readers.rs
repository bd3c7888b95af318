//! Keeps compacted history on this node's disk until the watches have passed it.

use crate::actors::raft::RaftHandle;
use crate::actors::watch::WatchHub;
use crate::storage::state::HistoryPin;

/// The history pin shared by all watches. It also gives a read that has just started time to pin
/// its own revision.
pub(super) struct ReaderPin {
    pinned: u64,
    _pin: HistoryPin,
    /// The compact revision at the last update.
    compacted: u64,
}

impl ReaderPin {
    pub(super) fn new(raft: &RaftHandle) -> Self {
        Self::at(raft, raft.compact_revision(), raft.compact_revision())
    }

    fn at(raft: &RaftHandle, pinned: u64, compacted: u64) -> Self {
        Self { pinned, _pin: raft.history_pins().pin(pinned), compacted }
    }

    /// Advances the pin. A pin that cannot advance is not renewed, and so expires. If the node
    /// `needs_space`, all pins are released.
    pub(super) fn update(&mut self, raft: &RaftHandle, hub: &WatchHub, needs_space: bool) {
        let compacted = raft.compact_revision();
        let before = std::mem::replace(&mut self.compacted, compacted);
        let is_held = self.pinned < before;
        let needed = if is_held { hub.oldest_needed().min(before) } else { before };
        if needed > self.pinned || !is_held {
            *self = Self::at(raft, needed, compacted);
        }
        if needs_space {
            raft.history_pins().release_all();
        }
        raft.remove_unpinned();
    }
}
