//! Names for the writes of callers that give them none, so that this node can try them again.
//!
//! A write is applied once for each name, and the name is that of a client's session
//! (`machine::session`). Here the node is the client: it takes a session that no other write uses,
//! and counts it one on. So a session never has more than one answer to keep, and a slow write holds
//! up no other.
//!
//! # What must stay true
//! - A name is used for one operation only, and by one write at a time.
//! - A session that was not used for a while is not used again: the state may have forgotten it.

use std::collections::{HashMap, VecDeque};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

use crate::entropy;
use crate::types::limits::KEPT_ANSWER_OVERHEAD_BYTES;
use crate::types::{ClientId, Principal, RequestId};

/// After which time without use a session is given up. The state keeps it for longer.
const IDLE_MAX: Duration = Duration::from_secs(60);

/// Bytes of delivered responses that the state may keep for one user's idle sessions on this node. The
/// user's budget (32 MiB) is shared by all members.
const DELIVERED_BYTES_MAX: usize = 2 * 1_024 * 1_024;

/// A response below this size is not worth an entry that frees it: the response to that entry is kept
/// too, and costs about as much. The limit on a user's sessions bounds these responses to 6 MiB.
const LARGE_BYTES: usize = 2 * KEPT_ANSWER_OVERHEAD_BYTES as usize;

/// The sessions that no write uses at present, by user. The last one used comes first.
#[derive(Default)]
pub(super) struct WriteNames {
    free: Mutex<HashMap<Principal, Idle>>,
}

/// The idle sessions of one user.
#[derive(Default)]
struct Idle {
    sessions: VecDeque<Session>,
    /// Their `delivered_bytes` together.
    delivered_bytes: usize,
}

impl Idle {
    fn taken(&mut self, take: fn(&mut VecDeque<Session>) -> Option<Session>) -> Option<Session> {
        take(&mut self.sessions).inspect(|session| self.delivered_bytes -= session.delivered_bytes)
    }
}

/// A session of this node, for one user's writes.
struct Session {
    client: ClientId,
    begun_ms: u64,
    /// The sequence of its last write.
    sequence: u64,
    used: Instant,
    /// The size of the response to its last write.
    delivered_bytes: usize,
}

/// The name of one write. Dropping it frees the session for the next write.
pub(super) struct WriteName<'a> {
    names: &'a WriteNames,
    user: Principal,
    /// Always there until it is dropped.
    session: Option<Session>,
    id: RequestId,
}

impl WriteNames {
    /// Names a write that may be tried `within` this time. `now_ms` is a replicated time that this
    /// node has applied.
    pub(super) fn take(&self, user: &Principal, now_ms: u64, within: Duration) -> WriteName<'_> {
        let free = self.lock().get_mut(user).and_then(|idle| idle.taken(VecDeque::pop_back));
        let free = free.filter(|session| session.used.elapsed() < IDLE_MAX);
        let mut session = free.unwrap_or_else(|| Session {
            client: ClientId(entropy::draw()),
            begun_ms: now_ms,
            sequence: 0,
            used: Instant::now(),
            delivered_bytes: 0,
        });
        (session.sequence, session.delivered_bytes) = (session.sequence + 1, 0);
        let Session { client, begun_ms, sequence, .. } = session;
        let window_ms = u64::try_from(within.as_millis()).unwrap_or(u64::MAX);
        // Every earlier write of the session has its answer, or was given up.
        let id = RequestId { client, sequence, lowest_unanswered: sequence, begun_ms, window_ms };
        WriteName { names: self, user: user.clone(), session: Some(session), id }
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<Principal, Idle>> {
        self.free.lock()
    }
}

impl WriteName<'_> {
    /// Returns the name; the same for every attempt.
    pub(super) fn id(&self) -> RequestId {
        self.id
    }

    /// Notes the size of the response. When too much is kept for this user, returns the name for an empty
    /// write that lets the state drop this response.
    pub(super) fn delivered(&mut self, bytes: usize) -> Option<RequestId> {
        let session = self.session.as_mut().filter(|_| bytes >= LARGE_BYTES)?;
        let kept_bytes = self.names.lock().get(&self.user).map_or(0, |idle| idle.delivered_bytes);
        if kept_bytes + bytes <= DELIVERED_BYTES_MAX {
            session.delivered_bytes = bytes;
            return None;
        }
        session.sequence += 1;
        let sequence = session.sequence;
        Some(RequestId { sequence, lowest_unanswered: sequence, ..self.id })
    }

    /// Gives the session up: the state has forgotten it.
    pub(super) fn forget(mut self) {
        self.session = None;
    }
}

impl Drop for WriteName<'_> {
    fn drop(&mut self) {
        let Some(mut session) = self.session.take() else { return };
        session.used = Instant::now();
        let mut all = self.names.lock();
        let free = all.entry(self.user.clone()).or_default();
        free.delivered_bytes += session.delivered_bytes;
        free.sessions.push_back(session);
        while free.sessions.front().is_some_and(|oldest| oldest.used.elapsed() >= IDLE_MAX) {
            free.taken(VecDeque::pop_front);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn writes_at_the_same_time_have_sessions_of_their_own() {
        let names = WriteNames::default();
        let user = Principal("ann".into());
        let take = |now_ms| names.take(&user, now_ms, Duration::from_secs(1));
        let (first, second) = (take(7), take(8));
        let (one, other) = (first.id(), second.id());
        assert_ne!(one.client, other.client);
        assert_eq!((one.sequence, one.begun_ms, one.window_ms), (1, 7, 1_000));
        drop(first);
        let next = take(9).id();
        assert_eq!((next.client, next.sequence, next.lowest_unanswered), (one.client, 2, 2));
        assert_eq!(next.begun_ms, 7, "a session keeps the time at which it began");
        let of_another = names.take(&Principal("bob".into()), 9, Duration::ZERO).id();
        assert_ne!(of_another.client, one.client);
    }

    #[tokio::test(start_paused = true)]
    async fn many_responses_of_any_size_are_freed_beyond_the_bound() {
        for bytes in [300, 900, 5_000] {
            let (names, user) = (WriteNames::default(), Principal("ann".into()));
            let burst: Vec<_> = (0..16_384).map(|_| names.take(&user, 0, Duration::ZERO)).collect();
            let kept =
                burst.into_iter().map(|mut name| name.delivered(bytes)).filter(Option::is_none);
            assert_eq!(kept.count(), DELIVERED_BYTES_MAX / bytes);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_session_that_may_be_forgotten_is_not_used_again() {
        let names = WriteNames::default();
        let user = Principal("ann".into());
        let take = || names.take(&user, 0, Duration::ZERO);
        let first = take().id();
        tokio::time::advance(IDLE_MAX).await;
        assert_ne!(take().id().client, first.client);
        let name = take();
        let second = name.id();
        name.forget();
        assert_ne!(take().id().client, second.client);
    }
}
