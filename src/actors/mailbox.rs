//! A bounded way into an actor's unbounded mailbox. It outlives the actor's restarts.
//!
//! Every message that comes from outside carries a [`Slot`], and only the mailbox makes slots. The
//! slot gives its place back when the message is dropped: handled, refused, or lost with its actor.
//!
//! # What must stay true
//! - No more than `limit` messages wait: beyond it the sender is told at once.
//! - While an actor restarts, its mailbox is closed and senders are told: nothing queues for an
//!   actor that may not come back.
//! - A restarted actor starts with a depth of 0. What the dead one had not handled is gone, and the
//!   senders learn it from their dropped reply channels.

use std::sync::Arc;

use parking_lot::RwLock;
use ractor::{ActorCell, ActorRef, Message};
use tokio::sync::oneshot;

use crate::budget::{Budget, Reservation};
use crate::types::RequestError;
use crate::types::limits::SESSION_RETRY_AFTER_MS;

/// Why a message was not taken. Continues a sentence that names the actor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MailboxError {
    /// As many messages wait as are allowed.
    #[error("has too much to do; try again")]
    Full,
    /// The actor is not running: it restarts, or the node stops.
    #[error("is not running")]
    Closed,
}

/// The place that one message takes in a mailbox until it is dropped.
#[derive(Debug)]
pub struct Slot {
    _place: Reservation,
}

impl Slot {
    fn take(places: &Budget) -> Option<Self> {
        places.try_reserve(1).map(|_place| Self { _place })
    }
}

/// The way to one actor of a node, across its restarts. Clones share it.
pub struct Mailbox<M: Message> {
    limit: usize,
    running: Arc<RwLock<Option<Running<M>>>>,
}

/// The actor as it runs now.
struct Running<M: Message> {
    actor: ActorRef<M>,
    taken: Budget,
}

impl<M: Message> Clone for Mailbox<M> {
    fn clone(&self) -> Self {
        Self { limit: self.limit, running: Arc::clone(&self.running) }
    }
}

impl<M: Message> Mailbox<M> {
    /// A closed mailbox in which at most `limit` messages may wait.
    pub fn new(limit: usize) -> Self {
        Self { limit, running: Arc::default() }
    }

    /// Sends the message that `message` makes around its slot. It is handled after every message
    /// sent before it.
    ///
    /// # Errors
    /// When too many messages wait, and when the actor is not running.
    pub fn send(&self, message: impl FnOnce(Slot) -> M) -> Result<(), MailboxError> {
        let running = self.running.read();
        let running = running.as_ref().ok_or(MailboxError::Closed)?;
        let slot = Slot::take(&running.taken).ok_or(MailboxError::Full)?;
        running.actor.send_message(message(slot)).map_err(|_| MailboxError::Closed)
    }

    /// Sends a request to the actor called `actor`, and waits for its reply.
    ///
    /// # Errors
    /// The reply's; a retryable one when the request was not taken; `OutcomeUnknown` when the actor
    /// failed before it replied.
    pub async fn ask<T>(
        &self,
        actor: &str,
        message: impl FnOnce(Reply<T>, Slot) -> M,
    ) -> Result<T, RequestError> {
        let (reply, replied) = oneshot::channel();
        self.send(|slot| message(reply, slot)).map_err(|error| match error {
            MailboxError::Full => {
                RequestError::Overloaded { retry_after_ms: SESSION_RETRY_AFTER_MS }
            }
            MailboxError::Closed => {
                RequestError::Unavailable { reason: format!("the {actor} actor {error}") }
            }
        })?;
        replied.await.unwrap_or_else(|_| {
            Err(RequestError::OutcomeUnknown { reason: format!("the {actor} actor failed") })
        })
    }
}

/// Where an actor answers a request. Whoever has gone needs no answer, so sending may fail.
pub type Reply<T> = oneshot::Sender<Result<T, RequestError>>;

/// What the supervisor does with the mailbox of any actor.
pub(super) trait ActorMailbox {
    /// Opens the mailbox onto an actor that has started, which must take its messages.
    fn open(&self, actor: ActorCell);
    /// Closes the mailbox: the actor is gone.
    fn close(&self);
    /// How many messages wait.
    fn depth(&self) -> usize;
}

impl<M: Message> ActorMailbox for Mailbox<M> {
    fn open(&self, actor: ActorCell) {
        *self.running.write() =
            Some(Running { actor: actor.into(), taken: Budget::new(self.limit) });
    }

    fn close(&self) {
        *self.running.write() = None;
    }

    fn depth(&self) -> usize {
        let running = self.running.read();
        running.as_ref().map_or(0, |running| running.taken.used())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slot_gives_its_place_back_however_its_message_ends() {
        let taken = Budget::new(2);
        let first = Slot::take(&taken).expect("a free place");
        let second = Slot::take(&taken).expect("a free place");
        assert!(Slot::take(&taken).is_none());
        assert_eq!(taken.used(), 2, "a refusal takes no place");
        drop(first);
        assert!(Slot::take(&taken).is_some());
        drop(second);
        assert_eq!(taken.used(), 0);
    }
}
