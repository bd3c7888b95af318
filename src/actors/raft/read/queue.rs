//! The requests that wait for a round of the read index, and when a round begins.
//!
//! Members that are near are asked once at a time, for however many requests: under load the rounds do
//! not multiply, they only serve more. Over a distance the next round begins while others are on their
//! way, so that a request does not wait for an answer that is not its own.

use std::pin::pin;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};
use tokio::time::timeout;

use crate::net::gather;
use crate::types::{LogId, RequestError};

/// How long a round may keep the next one waiting.
const APART: Duration = Duration::from_millis(4);
/// How many rounds are under way at a time, at most.
const ROUNDS_MAX: usize = 32;

/// Who waits for a round, and is told what must be applied before it reads.
pub(super) type Waiter = oneshot::Sender<Result<Option<LogId>, RequestError>>;

/// The requests that wait for a round to start.
#[derive(Default)]
pub(super) struct ReadQueue {
    waiters: Mutex<Vec<Waiter>>,
    /// Notified of each request.
    arrived: Notify,
}

impl ReadQueue {
    /// Waits for the next round; returns what it finds.
    pub(super) fn join(&self) -> oneshot::Receiver<Result<Option<LogId>, RequestError>> {
        let (sender, receiver) = oneshot::channel();
        self.waiters.lock().push(sender);
        self.arrived.notify_one();
        receiver
    }

    /// Has everybody served by `round`, for as long as this is polled. A round is given only those who
    /// waited before it began.
    pub(super) async fn serve<R: Future<Output = ()>>(&self, round: impl Fn(Vec<Waiter>) -> R) {
        let mut rounds = FuturesUnordered::new();
        // A predecessor that was cancelled may have taken the notification of those who wait.
        self.arrived.notify_one();
        loop {
            beside(&mut rounds, self.arrived.notified()).await;
            let all_ended = async { while rounds.next().await.is_some() {} };
            if timeout(APART, all_ended).await.is_err() && rounds.len() >= ROUNDS_MAX {
                rounds.next().await;
            }
            beside(&mut rounds, gather(|| self.len())).await;
            let waiters = self.take();
            if !waiters.is_empty() {
                rounds.push(round(waiters));
            }
        }
    }

    fn len(&self) -> usize {
        self.waiters.lock().len()
    }

    fn take(&self) -> Vec<Waiter> {
        std::mem::take(&mut *self.waiters.lock())
    }
}

/// Waits for `event`, and goes on with the rounds under way meanwhile.
async fn beside<R: Future<Output = ()>>(rounds: &mut FuturesUnordered<R>, event: impl Future) {
    let mut event = pin!(event);
    loop {
        tokio::select! {
            biased;
            _ = &mut event => return,
            Some(()) = rounds.next() => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use tokio::time::{Instant, sleep};

    use super::*;

    /// So many reads, one every so many milliseconds, when a round takes `round_ms`: how many rounds
    /// there were, and the longest that a read took.
    async fn served(reads: u32, every_ms: u64, round_ms: u64) -> (u32, Duration) {
        let (queue, rounds) = (ReadQueue::default(), Cell::new(0));
        let serving = queue.serve(|waiters| {
            rounds.set(rounds.get() + 1);
            async move {
                sleep(Duration::from_millis(round_ms)).await;
                for waiter in waiters {
                    waiter.send(Ok(None)).expect("it waits");
                }
            }
        });
        let read = |number: u32| {
            let queue = &queue;
            async move {
                sleep(number * Duration::from_millis(every_ms)).await;
                let began = Instant::now();
                queue.join().await.expect("served").expect("found");
                began.elapsed()
            }
        };
        let reads = futures_util::future::join_all((0..reads).map(read));
        let took = tokio::select! {
            took = reads => took,
            () = serving => unreachable!("it never ends"),
        };
        (rounds.get(), took.into_iter().max().expect("some"))
    }

    #[tokio::test(start_paused = true)]
    async fn near_members_are_asked_once_at_a_time_and_far_ones_again_meanwhile() {
        assert_eq!(served(100, 0, 1).await, (1, Duration::from_millis(1)), "all at once");
        let (rounds, longest) = served(1_000, 1, 100).await;
        assert!((100..=251).contains(&rounds), "{rounds}");
        assert!(longest <= Duration::from_millis(100 + 6), "{longest:?}");
        // There are not more rounds at a time than there may be: reads share them.
        let (rounds, longest) = served(1_000, 1, 1_000).await;
        assert!(rounds as usize <= 2 * ROUNDS_MAX, "{rounds}");
        assert!(longest <= Duration::from_millis(2_000), "{longest:?}");
    }
}
