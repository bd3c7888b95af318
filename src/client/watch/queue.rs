//! The queue of a watch's unread events, bounded in bytes.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use tokio::sync::mpsc;

use super::changes::Changes;
use crate::client::error::Failure;
use crate::types::WatchEvent;

/// Maximum size of the queue, in bytes. If a reader falls further behind, its watch is cancelled on
/// the node. It is recreated from its position once half of the queue has been read.
const BYTES_MAX: usize = 4 << 20;

/// The state that both ends of a queue share.
///
/// *Ordering:* the writer sets `is_stalled` and then reads `bytes`. The reader subtracts from
/// `bytes` and then reads `is_stalled`. All of these are sequentially consistent, so at least one
/// side sees the other's write.
#[derive(Debug, Default)]
struct Backlog {
    bytes: AtomicUsize,
    is_stalled: AtomicBool,
}

/// The end that receives the node's updates.
#[derive(Debug)]
pub(super) struct Writer {
    channel: mpsc::UnboundedSender<Result<Changes, Failure>>,
    backlog: Arc<Backlog>,
}

/// The end that the caller reads from.
#[derive(Debug)]
pub(super) struct Reader {
    channel: mpsc::UnboundedReceiver<Result<Changes, Failure>>,
    backlog: Arc<Backlog>,
}

/// Creates an empty queue.
pub(super) fn queue() -> (Writer, Reader) {
    let (writer, reader) = mpsc::unbounded_channel();
    let backlog = Arc::<Backlog>::default();
    (Writer { channel: writer, backlog: Arc::clone(&backlog) }, Reader { channel: reader, backlog })
}

impl Writer {
    /// Adds changes. Returns whether the queue is still below its limit.
    pub(super) fn push(&self, changes: Changes) -> bool {
        let bytes = bytes_of(&changes);
        let before = self.backlog.bytes.fetch_add(bytes, Ordering::SeqCst);
        // `is_closed` detects a reader that is gone.
        let _ = self.channel.send(Ok(changes));
        before + bytes < BYTES_MAX
    }

    /// Sends the error that terminates the watch.
    pub(super) fn end(self, reason: Failure) {
        let _ = self.channel.send(Err(reason));
    }

    /// Returns whether the reader is gone.
    pub(super) fn is_closed(&self) -> bool {
        self.channel.is_closed()
    }

    /// Marks the queue as stalled, so that the reader signals when it has drained enough.
    pub(super) fn stall(&self) {
        self.backlog.is_stalled.store(true, Ordering::SeqCst);
    }

    /// Clears the stall if the queue has drained enough, and returns whether it did.
    pub(super) fn try_resume(&self) -> bool {
        let is_drained = self.backlog.bytes.load(Ordering::SeqCst) <= BYTES_MAX / 2;
        if is_drained {
            self.backlog.is_stalled.store(false, Ordering::SeqCst);
        }
        is_drained
    }
}

impl Reader {
    /// Returns the next changes, and whether the stalled writer must now be woken. Returns `None`
    /// after the final error, or if the writer is gone.
    pub(super) async fn read(&mut self) -> Option<Result<(Changes, bool), Failure>> {
        let changes = match self.channel.recv().await? {
            Ok(changes) => changes,
            Err(reason) => return Some(Err(reason)),
        };
        let bytes = bytes_of(&changes);
        let left = self.backlog.bytes.fetch_sub(bytes, Ordering::SeqCst) - bytes;
        let wake_writer = left <= BYTES_MAX / 2 && self.backlog.is_stalled.load(Ordering::SeqCst);
        Some(Ok((changes, wake_writer)))
    }

    /// Closes the queue, which cancels the watch.
    pub(super) fn close(&mut self) {
        self.channel.close();
    }
}

fn bytes_of(changes: &Changes) -> usize {
    let of_event = |event: &WatchEvent| {
        let pairs = std::iter::once(&event.kv).chain(&event.prev_kv);
        size_of::<WatchEvent>() + pairs.map(|pair| pair.key.len() + pair.value.len()).sum::<usize>()
    };
    size_of::<Changes>() + changes.events.iter().map(of_event).sum::<usize>()
}
