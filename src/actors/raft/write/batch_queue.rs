//! A queue whose consumer takes everything that arrives together.

use tokio::sync::Notify;

use crate::net::gather;
use crate::sync::Mutex;

pub(super) struct BatchQueue<T> {
    /// `None` once the queue is closed.
    items: Mutex<Option<Vec<T>>>,
    arrived: Notify,
}

impl<T> Default for BatchQueue<T> {
    fn default() -> Self {
        Self { items: Mutex::new(Some(Vec::new())), arrived: Notify::new() }
    }
}

impl<T> BatchQueue<T> {
    /// Returns `None` if the queue is closed, or if `admits` returns false for its current length.
    pub(super) fn push(&self, item: T, admits: impl FnOnce(usize) -> bool) -> Option<()> {
        self.items.lock().as_mut().filter(|items| admits(items.len()))?.push(item);
        self.arrived.notify_one();
        Some(())
    }

    pub(super) async fn next(&self) -> Vec<T> {
        let count = || self.items.lock().as_ref().map_or(0, Vec::len);
        while count() == 0 {
            self.arrived.notified().await;
        }
        gather(count).await;
        self.items.lock().as_mut().map(std::mem::take).unwrap_or_default()
    }

    pub(super) fn close(&self) {
        *self.items.lock() = None;
    }
}
