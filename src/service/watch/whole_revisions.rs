//! Joins the parts of a large revision, for protocols that cannot mark an update as partial.
//!
//! An etcd client resumes after the revision of the last event that it received. If a connection
//! breaks between two responses of one revision, it silently misses the rest.
//!
//! # Invariants
//! - A revision is delivered whole, or its watch ends with an error.
//! - A caller has at most one revision in memory, however many watches it has: the others wait
//!   until that revision is complete.

use std::sync::Arc;

use super::events::WatchStep;
use crate::actors::watch::Watch;
use crate::rpc::sizes::WireSize as _;
use crate::telemetry::NodeMetrics;
use crate::types::{WatchEnd, WatchEvent};

/// Buffers the parts of one revision until it is complete.
pub(super) struct WholeRevisions {
    bytes_max: usize,
    metrics: NodeMetrics,
    pending: Option<Pending>,
}

/// Events that are held back until their last revision is complete.
struct Pending {
    watch: Arc<Watch>,
    revision: u64,
    events: Vec<WatchEvent>,
    /// Size of the events of `revision`.
    bytes: usize,
}

impl WholeRevisions {
    /// `bytes_max` limits the events of one watch in one revision.
    pub(super) fn new(bytes_max: usize, metrics: NodeMetrics) -> Self {
        Self { bytes_max, metrics, pending: None }
    }

    /// Returns the watch that must take the next step, and the revision that it must not pass.
    pub(super) fn pending(&self) -> Option<(Arc<Watch>, u64)> {
        self.pending.as_ref().map(|pending| (Arc::clone(&pending.watch), pending.revision))
    }

    /// Discards what is held back for a watch that has ended.
    pub(super) fn forget(&mut self, watch: &Arc<Watch>) {
        self.pending.take_if(|pending| Arc::ptr_eq(&pending.watch, watch));
    }

    /// Takes a step of `watch`, and returns the step to deliver in its place.
    pub(super) fn join(&mut self, watch: &Arc<Watch>, step: WatchStep) -> WatchStep {
        let (mut pending, events) = match (self.pending.take(), step) {
            (None, WatchStep::Events(events, true)) => {
                let revision = events.last().map_or(0, |event| event.kv.mod_revision);
                let watch = Arc::clone(watch);
                (Pending { watch, revision, events: Vec::new(), bytes: 0 }, events)
            }
            (None, step) | (_, step @ WatchStep::End(_)) => return step,
            (Some(pending), WatchStep::Events(events, _)) => (pending, events),
            (Some(pending), WatchStep::Nothing | WatchStep::Full) => (pending, Vec::new()),
        };
        let revision = pending.revision;
        let added = events.iter().filter(|event| event.kv.mod_revision == revision);
        pending.bytes += added.map(|event| event.wire_bytes()).sum::<usize>();
        if pending.bytes > self.bytes_max {
            return WatchStep::End(self.too_large(revision));
        }
        pending.events.extend(events);
        if watch.behind().is_none_or(|next| next.main > revision) {
            return WatchStep::Events(pending.events, false);
        }
        self.pending = Some(pending);
        WatchStep::Nothing
    }

    fn too_large(&self, revision: u64) -> WatchEnd {
        let reason = format!(
            "the events of revision {revision} exceed {} bytes; watch a smaller range or without \
             prev_kv, or raise range_bytes_max in the section [etcd] of the node's configuration",
            self.bytes_max
        );
        tracing::warn!(%reason, "cancelled a watch");
        self.metrics.watch_too_large();
        WatchEnd::InvalidRange { reason }
    }
}
