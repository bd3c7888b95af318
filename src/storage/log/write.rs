//! A single write to the log, and the caller that waits for it.

use std::sync::Arc;

use openraft::storage::IOFlushed;
use tokio::sync::{OwnedSemaphorePermit, oneshot};

use crate::consensus::{RaftEntry, RaftLogId, RaftVote, TypeConfig};
use crate::storage::StorageError;

/// The result of a write.
pub(super) type Outcome = Result<(), Arc<StorageError>>;

/// Sends the outcome of a write to its caller.
pub(super) type Done = oneshot::Sender<Outcome>;

/// Receives the outcome of a write.
pub(super) type Pending = oneshot::Receiver<Outcome>;

/// A change to the log.
#[derive(Clone, Debug, PartialEq)]
pub(in crate::storage) enum Write {
    /// Appends entries.
    Append(Vec<RaftEntry>),
    /// Saves the vote.
    SaveVote(RaftVote),
    /// Removes the entry with this index and all later ones.
    Truncate(u64),
    /// Removes the entries up to and including this one.
    Purge(RaftLogId),
    /// Records an entry that is known to be committed.
    SaveCommitted(RaftLogId),
    /// Records that the node has received all lost entries again.
    ClearLoss,
}

/// A queued write with its waiter.
pub(super) struct QueuedWrite {
    pub(super) write: Write,
    pub(super) waiter: Waiter,
    /// The size of its entries.
    pub(super) bytes: usize,
    /// Its number in the order of all writes.
    pub(super) sequence: u64,
    /// The log's last entry after it.
    pub(super) last: Option<RaftLogId>,
}

/// How the outcome of a write is delivered.
pub(super) enum Waiter {
    /// Through openraft's callback.
    Callback {
        flushed: IOFlushed<TypeConfig>,
        /// The write's share of the queue limit, released when the write completes.
        permit: OwnedSemaphorePermit,
    },
    /// Through a channel to the caller.
    Caller(Done),
    /// The outcome is not delivered.
    Nobody,
}

impl Waiter {
    /// Delivers the outcome.
    pub(super) fn finish(self, outcome: &Outcome) {
        match self {
            Self::Callback { flushed, permit } => {
                flushed.io_completed(outcome.clone().map_err(std::io::Error::other));
                drop(permit);
            }
            Self::Caller(done) => {
                // The caller may have been cancelled.
                let _ = done.send(outcome.clone());
            }
            Self::Nobody => {}
        }
    }
}
