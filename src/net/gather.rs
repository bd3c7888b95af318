//! Waits for concurrent work to accumulate, so that it can be sent or served as a batch.
//!
//! Each caller and each connection has its own task. Without a wait, the consumer would wake up
//! after the first of them and find a batch of one.

use tokio::task::yield_now;

/// Maximum number of yields, even if work keeps arriving.
const PASSES_MAX: usize = 16;

/// Yields to the runnable tasks until a pass adds no more work. `count` returns the amount of
/// queued work.
pub(crate) async fn gather(count: impl Fn() -> usize) {
    let mut before = count();
    for _ in 0..PASSES_MAX {
        yield_now().await;
        let now = count();
        if now == before {
            return;
        }
        before = now;
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    /// Returns how often `count` is called if this many passes add work.
    async fn count_calls(productive_passes: usize) -> usize {
        let count_calls = Cell::new(0);
        gather(|| count_calls.replace(count_calls.get() + 1).min(productive_passes)).await;
        count_calls.get()
    }

    #[tokio::test]
    async fn it_waits_while_work_arrives_up_to_a_limit() {
        assert_eq!(count_calls(0).await, 2);
        assert_eq!(count_calls(5).await, 7);
        assert_eq!(count_calls(usize::MAX).await, PASSES_MAX + 1);
    }
}
