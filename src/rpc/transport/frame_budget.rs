//! Room for the long frames that arrive at one time on the connections of a server: a long frame is read
//! only while there is room for all of it, and only for so long.

use std::future::Future as _;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Sleep, sleep};
use tokio_util::sync::PollSemaphore;

use super::limits::{FRAME_ARRIVAL_MAX, PEER_FRAME_BYTES_MAX, READ_BYTES};

/// Longest frame that needs no room: a read takes as much at once.
pub(super) const ROOMLESS_BYTES_MAX: usize = READ_BYTES;
/// The unit in which room is counted.
const ROOM_UNIT_BYTES: usize = 1_024;

/// Room for the long frames that arrive at one time on the connections of a server.
#[derive(Clone, Debug)]
pub struct FrameRoom(Arc<Semaphore>);

impl FrameRoom {
    /// Room for `bytes`, and for one frame at least, however long.
    pub fn new(bytes: usize) -> Self {
        Self::of_units(units_of(bytes.max(PEER_FRAME_BYTES_MAX)))
    }

    fn of_units(units: usize) -> Self {
        Self(Arc::new(Semaphore::new(units.min(Semaphore::MAX_PERMITS))))
    }

    /// Room for `bytes` and no more.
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
    bytes.div_ceil(ROOM_UNIT_BYTES)
}

/// A frame has begun to arrive and does not end.
pub(super) struct Overdue;

/// What one connection takes of the room.
#[derive(Debug)]
pub(super) struct ArrivalRoom {
    room: PollSemaphore,
    /// For a long frame: its room, and when it must have arrived.
    long: Option<(OwnedSemaphorePermit, Pin<Box<Sleep>>)>,
}

impl ArrivalRoom {
    /// Nothing of `room` yet.
    pub(super) fn of(room: &FrameRoom) -> Self {
        Self { room: PollSemaphore::new(Arc::clone(&room.0)), long: None }
    }

    /// Ready when a frame of `length` bytes may go on arriving.
    pub(super) fn poll(
        &mut self,
        cx: &mut Context<'_>,
        length: usize,
    ) -> Poll<Result<(), Overdue>> {
        if length <= ROOMLESS_BYTES_MAX {
            return Poll::Ready(Ok(()));
        }
        if self.long.is_none() {
            let units = u32::try_from(units_of(length)).expect("a frame's length is 32 bits");
            // None: the room was closed, which nobody does.
            let Some(permit) = ready!(self.room.poll_acquire_many(cx, units)) else {
                return Poll::Ready(Err(Overdue));
            };
            self.long = Some((permit, Box::pin(sleep(FRAME_ARRIVAL_MAX))));
        }
        let is_late = |(_, timer): &mut (_, Pin<Box<Sleep>>)| timer.as_mut().poll(cx).is_ready();
        let late = self.long.as_mut().is_some_and(is_late);
        Poll::Ready(if late { Err(Overdue) } else { Ok(()) })
    }

    /// The frame has arrived, and nothing of it is kept.
    pub(super) fn give_back(&mut self) {
        self.long = None;
    }
}
