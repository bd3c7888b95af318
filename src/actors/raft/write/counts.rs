//! Counts the proposals that this node made as the leader, for metrics and for the quota.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use crate::budget::Budget;

/// The proposal counters.
#[derive(Clone, Debug, Default)]
pub(super) struct ProposalCounts(Arc<Counts>);

#[derive(Debug, Default)]
struct Counts {
    failed: AtomicU64,
    pending: Budget,
    pending_bytes: Budget,
}

/// The result of [`RaftHandle::proposals`](crate::actors::RaftHandle::proposals).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Proposals {
    /// The number of proposals since startup that got no response or had an unknown outcome.
    pub failed_total: u64,
    /// The number of proposals in flight.
    pub pending: u64,
}

impl ProposalCounts {
    /// Counts a command of `bytes` as pending until the guard is dropped. A guard is needed because
    /// the caller may give up at any time.
    pub(super) fn begin(&self, bytes: usize) -> Pending {
        self.0.pending.take(1);
        self.0.pending_bytes.take(bytes);
        Pending { counts: Arc::clone(&self.0), bytes, is_committed: false }
    }

    /// Returns the current counts.
    pub(super) fn read(&self) -> Proposals {
        Proposals {
            failed_total: self.0.failed.load(Relaxed),
            pending: self.0.pending.used() as u64,
        }
    }

    /// Returns the total size of the pending commands.
    pub(super) fn pending_bytes(&self) -> u64 {
        self.0.pending_bytes.used() as u64
    }
}

/// A proposal in flight. It counts as failed if it is dropped without
/// [`committed`](Self::committed).
#[derive(Debug)]
pub(super) struct Pending {
    counts: Arc<Counts>,
    bytes: usize,
    is_committed: bool,
}

impl Pending {
    /// Records that the state machine has responded.
    pub(super) fn committed(mut self) {
        self.is_committed = true;
    }
}

impl Drop for Pending {
    fn drop(&mut self) {
        self.counts.pending.give_back(1);
        self.counts.pending_bytes.give_back(self.bytes);
        if !self.is_committed {
            self.counts.failed.fetch_add(1, Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_abandoned_proposal_is_no_longer_pending() {
        let counts = ProposalCounts::default();
        let (answered, given_up) = (counts.begin(5), counts.begin(7));
        assert_eq!((counts.read().pending, counts.pending_bytes()), (2, 12));
        answered.committed();
        drop(given_up);
        let read = Proposals { failed_total: 1, pending: 0 };
        assert_eq!((counts.read(), counts.pending_bytes()), (read, 0));
    }
}
