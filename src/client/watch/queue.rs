//! What was told to a watch and is not read yet: a bounded number of bytes.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use tokio::sync::mpsc;

use super::changes::Changes;
use crate::client::error::Failure;
use crate::types::WatchEvent;

/// Bytes that may wait for a reader. A watch whose reader is further behind is ended at the node,
/// and made anew from where it was once half of them are read.
const BYTES_MAX: usize = 4 << 20;

/// What both ends of a queue see. *Ordering:* the writer says that it stalls, then looks at the bytes;
/// the reader takes bytes off, then looks whether the writer stalls. One of them sees the other, in the
/// one order that all such steps have.
#[derive(Debug, Default)]
struct Shared {
    bytes: AtomicUsize,
    is_stalled: AtomicBool,
}

/// The end that the node's updates go into.
#[derive(Debug)]
pub(super) struct Writer {
    told: mpsc::UnboundedSender<Result<Changes, Failure>>,
    shared: Arc<Shared>,
}

/// The end that the caller reads from.
#[derive(Debug)]
pub(super) struct Reader {
    told: mpsc::UnboundedReceiver<Result<Changes, Failure>>,
    shared: Arc<Shared>,
}

/// A queue with nothing in it.
pub(super) fn queue() -> (Writer, Reader) {
    let (writer, reader) = mpsc::unbounded_channel();
    let shared = Arc::<Shared>::default();
    (Writer { told: writer, shared: Arc::clone(&shared) }, Reader { told: reader, shared })
}

impl Writer {
    /// Adds changes. Returns whether there is room for more.
    pub(super) fn tell(&self, changes: Changes) -> bool {
        let bytes = bytes_of(&changes);
        let before = self.shared.bytes.fetch_add(bytes, Ordering::SeqCst);
        // A reader that has gone is noticed by `is_closed`.
        let _ = self.told.send(Ok(changes));
        before + bytes < BYTES_MAX
    }

    /// Says that the watch has ended.
    pub(super) fn end(self, reason: Failure) {
        let _ = self.told.send(Err(reason));
    }

    /// Whether nobody reads any more.
    pub(super) fn is_closed(&self) -> bool {
        self.told.is_closed()
    }

    /// Asks the reader to say when there is room again.
    pub(super) fn stall(&self) {
        self.shared.is_stalled.store(true, Ordering::SeqCst);
    }

    /// Whether a queue that stalled has room again. It does not stall then.
    pub(super) fn go_on(&self) -> bool {
        let has_room = self.shared.bytes.load(Ordering::SeqCst) <= BYTES_MAX / 2;
        if has_room {
            self.shared.is_stalled.store(false, Ordering::SeqCst);
        }
        has_room
    }
}

impl Reader {
    /// The next changes, and whether the writer waits for the room that they leave. None after the
    /// end, or when the writer is gone.
    pub(super) async fn read(&mut self) -> Option<Result<(Changes, bool), Failure>> {
        let changes = match self.told.recv().await? {
            Ok(changes) => changes,
            Err(reason) => return Some(Err(reason)),
        };
        let bytes = bytes_of(&changes);
        let left = self.shared.bytes.fetch_sub(bytes, Ordering::SeqCst) - bytes;
        let is_awaited = left <= BYTES_MAX / 2 && self.shared.is_stalled.load(Ordering::SeqCst);
        Some(Ok((changes, is_awaited)))
    }

    /// Nothing is wanted any more.
    pub(super) fn close(&mut self) {
        self.told.close();
    }
}

fn bytes_of(changes: &Changes) -> usize {
    let of_event = |event: &WatchEvent| {
        let pairs = std::iter::once(&event.kv).chain(&event.prev_kv);
        size_of::<WatchEvent>() + pairs.map(|pair| pair.key.len() + pair.value.len()).sum::<usize>()
    };
    size_of::<Changes>() + changes.events.iter().map(of_event).sum::<usize>()
}
