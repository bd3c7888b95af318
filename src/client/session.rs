//! Assigns the request IDs of this client's writes.
//!
//! The state machine caches each client's responses, so that a retried write is applied once. Each
//! write carries `(client ID, sequence, lowest unanswered sequence)`, and the cluster discards the
//! responses below the lowest. This module maintains these rules:
//!
//! - A sequence counts as answered when its caller has the final response or has given up. An
//!   abandoned sequence is never sent again. If a delayed copy still reaches the log, it is applied
//!   at most once, or rejected because it is below the lowest. In both cases its caller has
//!   received an unknown outcome.
//! - A session's start time is a replicated time that a node reported before the session's first
//!   write was sent. It never changes. From it, the state machine knows whether it may have evicted
//!   the session, so it need not distinguish a first write from a retry.
//! - At most [`WINDOW`] sequences lie between the lowest unanswered and the newest, which is well
//!   below the number of responses that the cluster caches. Further writes wait here, in order.
//! - An expired session is replaced by one with a new client ID. Writes that hold a sequence of the
//!   old session keep it.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use tokio::sync::Semaphore;

use crate::entropy;
use crate::types::limits::SESSION_ANSWERS_MAX;
use crate::types::{ClientId, RequestId};

/// Maximum number of sequences from the lowest unanswered one to the newest.
pub(super) const WINDOW: usize = SESSION_ANSWERS_MAX / 2;

/// Holds the current session, from which new writes get their request IDs.
#[derive(Debug)]
pub(super) struct Sessions {
    current: Mutex<Arc<Session>>,
}

/// One client ID and its sequences.
#[derive(Debug)]
struct Session {
    client: ClientId,
    /// When it began, in replicated milliseconds; set when the first write is sent.
    begun_ms: OnceLock<u64>,
    window: Mutex<Window>,
    /// One permit for each sequence that may still be assigned. It is closed when the session is
    /// replaced, which moves the waiting writes to the new session.
    permits: Semaphore,
}

/// The reservation of a sequence. Dropping it marks the sequence as answered.
#[derive(Debug)]
pub(super) struct Ticket {
    session: Arc<Session>,
    sequence: u64,
    lowest_unanswered: u64,
}

impl Sessions {
    /// Starts a session with a new client ID.
    pub(super) fn new() -> Self {
        Self { current: Mutex::new(Session::start()) }
    }

    /// Reserves a sequence for a new write. Waits while the window is full.
    pub(super) async fn begin(&self) -> Ticket {
        loop {
            let session = Arc::clone(&lock(&self.current));
            // An error means that the session was replaced meanwhile.
            if let Ok(permit) = session.permits.acquire().await {
                permit.forget();
                let (sequence, lowest_unanswered) = lock(&session.window).begin();
                return Ticket { session: Arc::clone(&session), sequence, lowest_unanswered };
            }
        }
    }

    /// Replaces the expired session of `ticket`, so that later writes use a new one.
    pub(super) fn replace(&self, ticket: &Ticket) {
        let mut current = lock(&self.current);
        if current.client == ticket.session.client {
            current.permits.close();
            *current = Session::start();
        }
    }
}

impl Session {
    fn start() -> Arc<Self> {
        Arc::new(Self {
            client: ClientId(entropy::draw()),
            begun_ms: OnceLock::new(),
            window: Mutex::new(Window::default()),
            permits: Semaphore::new(WINDOW),
        })
    }
}

impl Ticket {
    /// Returns the request ID, which is the same for every attempt. `time_ms` is a replicated time
    /// that a node reported before this attempt. `window` is the maximum time for retries.
    pub(super) fn request_id(&self, time_ms: u64, window: Duration) -> RequestId {
        RequestId {
            client: self.session.client,
            sequence: self.sequence,
            lowest_unanswered: self.lowest_unanswered,
            begun_ms: *self.session.begun_ms.get_or_init(|| time_ms),
            window_ms: u64::try_from(window.as_millis()).unwrap_or(u64::MAX),
        }
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        let freed = lock(&self.session.window).end(self.sequence);
        self.session.permits.add_permits(freed);
    }
}

/// The sequences from the lowest unanswered one on.
#[derive(Debug)]
struct Window {
    /// The lowest sequence in use, or the next one when none is.
    lowest: u64,
    /// For `lowest` and each later sequence, whether it is done. The first is never done.
    done: VecDeque<bool>,
}

impl Default for Window {
    fn default() -> Self {
        Self { lowest: 1, done: VecDeque::new() }
    }
}

impl Window {
    /// Returns the next sequence, and the lowest unanswered one to send with it.
    fn begin(&mut self) -> (u64, u64) {
        let sequence = self.lowest + self.done.len() as u64;
        self.done.push_back(false);
        (sequence, self.lowest)
    }

    /// Marks a sequence as done, and returns how far the lowest has advanced.
    fn end(&mut self, sequence: u64) -> usize {
        let index = usize::try_from(sequence - self.lowest).expect("the window is small");
        self.done[index] = true;
        let moved = self.done.iter().take_while(|done| **done).count();
        self.done.drain(..moved);
        self.lowest += moved as u64;
        moved
    }
}

/// Ignores poisoning, because nothing panics while these locks are held.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use futures_util::FutureExt;
    use proptest::prelude::*;

    use super::*;

    fn begin(sessions: &Sessions) -> Ticket {
        sessions.begin().now_or_never().expect("the window is not full")
    }

    fn sequences(ticket: &Ticket) -> (u64, u64) {
        (ticket.sequence, ticket.lowest_unanswered)
    }

    #[test]
    fn sequences_count_from_one_and_the_lowest_waits_for_the_oldest() {
        let sessions = Sessions::new();
        drop(begin(&sessions));
        let second = begin(&sessions);
        let third = begin(&sessions);
        assert_eq!((sequences(&second), sequences(&third)), ((2, 2), (3, 2)));
        drop(third);
        assert_eq!(sequences(&begin(&sessions)), (4, 2));
        drop(second);
        assert_eq!(sequences(&begin(&sessions)), (5, 5));
    }

    #[test]
    fn a_session_keeps_the_time_it_began_with() {
        let sessions = Sessions::new();
        let window = Duration::from_secs(3);
        let first = begin(&sessions);
        let id = first.request_id(70, window);
        assert_eq!((id.begun_ms, id.window_ms), (70, 3_000));
        assert_eq!(first.request_id(90, window), id, "another attempt");
        assert_eq!(begin(&sessions).request_id(90, window).begun_ms, 70, "another write");
        sessions.replace(&first);
        assert_eq!(begin(&sessions).request_id(90, window).begun_ms, 90, "another session");
    }

    #[test]
    fn a_full_window_makes_writes_wait_until_the_oldest_is_done() {
        let sessions = Sessions::new();
        let mut tickets: VecDeque<_> = (0..WINDOW).map(|_| begin(&sessions)).collect();
        assert!(sessions.begin().now_or_never().is_none());
        drop(tickets.pop_back());
        assert!(sessions.begin().now_or_never().is_none(), "the oldest still holds the window");
        drop(tickets.pop_front());
        assert_eq!(sequences(&begin(&sessions)).0, WINDOW as u64 + 1);
    }

    #[test]
    fn waiting_writes_move_to_the_session_that_replaces_theirs() {
        let sessions = Sessions::new();
        let tickets: Vec<_> = (0..WINDOW).map(|_| begin(&sessions)).collect();
        let waiting = sessions.begin();
        tokio::pin!(waiting);
        assert!(waiting.as_mut().now_or_never().is_none());
        sessions.replace(&tickets[0]);
        let first = waiting.now_or_never().expect("the new session's window is empty");
        assert_eq!(sequences(&first), (1, 1));
        assert_ne!(first.session.client, tickets[0].session.client);
        // A second report about the old session changes nothing.
        sessions.replace(&tickets[1]);
        assert_eq!(begin(&sessions).session.client, first.session.client);
    }

    proptest! {
        #[test]
        fn the_lowest_is_always_the_smallest_in_flight(
            steps in proptest::collection::vec((any::<bool>(), any::<prop::sample::Index>()), 1..400)
        ) {
            let mut window = Window::default();
            let mut in_flight = BTreeSet::new();
            let mut handed_out = 0;
            for (start, which) in steps {
                if start || in_flight.is_empty() {
                    let (sequence, lowest) = window.begin();
                    handed_out += 1;
                    prop_assert_eq!(sequence, handed_out);
                    in_flight.insert(sequence);
                    prop_assert_eq!(Some(&lowest), in_flight.first());
                } else {
                    let ended = *which.get(&in_flight.iter().copied().collect::<Vec<_>>());
                    let before = window.lowest;
                    in_flight.remove(&ended);
                    let moved = window.end(ended);
                    let lowest = in_flight.first().copied().unwrap_or(handed_out + 1);
                    prop_assert_eq!(window.lowest, lowest);
                    prop_assert_eq!(moved as u64, lowest - before);
                }
            }
        }
    }
}
