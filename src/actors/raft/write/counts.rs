//! Counts of what this node proposed as a leader, for metrics and for the quota.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use crate::budget::Budget;

/// Proposals this node made as a leader.
#[derive(Clone, Debug, Default)]
pub(super) struct ProposalCounts(Arc<Counts>);

#[derive(Debug, Default)]
struct Counts {
    failed: AtomicU64,
    pending: Budget,
    pending_bytes: Budget,
}

/// A reading of [`RaftHandle::proposals`](crate::actors::RaftHandle::proposals).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Proposals {
    /// Not answered, or answered with an unknown outcome, since start.
    pub failed_total: u64,
    /// In flight now.
    pub pending: u64,
}

impl ProposalCounts {
    /// Counts a command of `bytes` as pending until the result is dropped, however that comes about:
    /// whoever waits for a write may give up at any time.
    pub(super) fn begin(&self, bytes: usize) -> Pending {
        self.0.pending.take(1);
        self.0.pending_bytes.take(bytes);
        Pending { counts: Arc::clone(&self.0), bytes, is_committed: false }
    }

    /// The counts at this moment.
    pub(super) fn read(&self) -> Proposals {
        Proposals {
            failed_total: self.0.failed.load(Relaxed),
            pending: self.0.pending.used() as u64,
        }
    }

    /// Bytes of the commands that are pending.
    pub(super) fn pending_bytes(&self) -> u64 {
        self.0.pending_bytes.used() as u64
    }
}

/// A proposal in flight. One that ends without [`committed`](Self::committed) has failed.
#[derive(Debug)]
pub(super) struct Pending {
    counts: Arc<Counts>,
    bytes: usize,
    is_committed: bool,
}

impl Pending {
    /// The state machine has answered.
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
    fn a_proposal_that_is_given_up_is_not_pending_for_ever() {
        let counts = ProposalCounts::default();
        let (answered, given_up) = (counts.begin(5), counts.begin(7));
        assert_eq!((counts.read().pending, counts.pending_bytes()), (2, 12));
        answered.committed();
        drop(given_up);
        let read = Proposals { failed_total: 1, pending: 0 };
        assert_eq!((counts.read(), counts.pending_bytes()), (read, 0));
    }
}
