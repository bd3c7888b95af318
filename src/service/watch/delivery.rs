//! Lets the watches of one caller share an update, if they select the same events.

use std::sync::Arc;

use super::events::ResponseSpace;
use crate::actors::watch::Watch;
use crate::rpc::api::WatchResponse;
use crate::types::{WatchId, WatchUpdate};

/// A [`WatchResponse`] in which equal events are not repeated.
pub(crate) struct Deliveries {
    pub(crate) updates: Vec<Delivery>,
    pub(crate) progress_revision: Option<u64>,
}

pub(crate) struct Delivery {
    pub(crate) update: WatchUpdate,
    /// The other watches that receive the events of the update.
    pub(crate) also_to: Vec<WatchId>,
}

/// An update with all the events that `watch` selects from the main revisions `first` to `last`.
pub(super) struct Shareable {
    pub(super) watch: Arc<Watch>,
    pub(super) first: u64,
    pub(super) last: u64,
    pub(super) bytes: usize,
}

impl Shareable {
    /// Advances another watch past these events, if they are its next ones and fit into `space`.
    pub(super) fn share_with(&self, other: &Arc<Watch>, space: &mut ResponseSpace) -> bool {
        let mut left = *space;
        let is_shared = left.take(self.bytes)
            && other.selects_same(&self.watch)
            && other.take_touched(self.first, self.last);
        if is_shared {
            *space = left;
        }
        is_shared
    }
}

impl From<WatchUpdate> for Delivery {
    fn from(update: WatchUpdate) -> Self {
        Self { update, also_to: Vec::new() }
    }
}

impl From<Deliveries> for WatchResponse {
    fn from(deliveries: Deliveries) -> Self {
        let mut updates = Vec::new();
        for Delivery { update, also_to } in deliveries.updates {
            let position = updates.len();
            if let WatchUpdate::Events { events, .. } = &update {
                let copy = |id| WatchUpdate::Events { id, events: events.clone(), is_part: false };
                updates.extend(also_to.into_iter().map(copy));
            }
            updates.insert(position, update);
        }
        Self { updates, progress_revision: deliveries.progress_revision }
    }
}
