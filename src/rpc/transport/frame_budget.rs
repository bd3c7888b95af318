//! The memory budget for large incoming frames, shared by the connections of a server. A large
//! frame is read only with permits for its whole length, and must arrive within a time limit.

use std::future::Future as _;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Sleep, sleep};
use tokio_util::sync::PollSemaphore;

use super::limits::{FRAME_ARRIVAL_TIMEOUT, PEER_FRAME_BYTES_MAX, READ_BYTES};

/// The largest frame that needs no permits. One read can return this much anyway.
pub(super) const SMALL_FRAME_BYTES_MAX: usize = READ_BYTES;
/// The number of bytes per permit.
const PERMIT_BYTES: usize = 1_024;

/// The memory budget for the large frames that a server's connections are receiving.
#[derive(Clone, Debug)]
pub struct FrameBudget(Arc<Semaphore>);

impl FrameBudget {
    /// Creates a budget of `bytes`, but at least enough for one frame of the maximum size.
    pub fn new(bytes: usize) -> Self {
        Self::of_units(units_of(bytes.max(PEER_FRAME_BYTES_MAX)))
    }

    fn of_units(units: usize) -> Self {
        Self(Arc::new(Semaphore::new(units.min(Semaphore::MAX_PERMITS))))
    }

    /// Creates a budget of exactly `bytes`.
    #[cfg(test)]
    pub(super) fn exactly(bytes: usize) -> Self {
        Self::of_units(units_of(bytes))
    }

    #[cfg(test)]
    pub(super) fn free_units(&self) -> usize {
        self.0.available_permits()
    }
}

fn units_of(bytes: usize) -> usize {
    bytes.div_ceil(PERMIT_BYTES)
}

/// A frame did not arrive completely within the time limit.
pub(super) struct Overdue;

/// One connection's use of the budget.
#[derive(Debug)]
pub(super) struct FrameReservation {
    budget: PollSemaphore,
    /// The permits and the deadline of the large frame being received.
    long: Option<(OwnedSemaphorePermit, Pin<Box<Sleep>>)>,
}

impl FrameReservation {
    /// Creates a reservation that holds no permits yet.
    pub(super) fn of(budget: &FrameBudget) -> Self {
        Self { budget: PollSemaphore::new(Arc::clone(&budget.0)), long: None }
    }

    /// Ready when a frame of `length` bytes may continue to be read.
    pub(super) fn poll(
        &mut self,
        cx: &mut Context<'_>,
        length: usize,
    ) -> Poll<Result<(), Overdue>> {
        if length <= SMALL_FRAME_BYTES_MAX {
            return Poll::Ready(Ok(()));
        }
        if self.long.is_none() {
            let units = u32::try_from(units_of(length)).expect("a frame's length is 32 bits");
            // `None` means that the semaphore was closed, which never happens.
            let Some(permit) = ready!(self.budget.poll_acquire_many(cx, units)) else {
                return Poll::Ready(Err(Overdue));
            };
            self.long = Some((permit, Box::pin(sleep(FRAME_ARRIVAL_TIMEOUT))));
        }
        let is_late = |(_, timer): &mut (_, Pin<Box<Sleep>>)| timer.as_mut().poll(cx).is_ready();
        let late = self.long.as_mut().is_some_and(is_late);
        Poll::Ready(if late { Err(Overdue) } else { Ok(()) })
    }

    /// Releases the permits after the frame has been consumed.
    pub(super) fn give_back(&mut self) {
        self.long = None;
    }
}
