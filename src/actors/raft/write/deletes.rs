//! Large deletes, in steps: a delete of many keys is staged first, and the leader then proposes one
//! step after the other until all keys are deleted.
//!
//! Every node runs this, and only the leader proposes, so a new leader goes on where the last one
//! stopped. A step that is proposed twice does no harm, and one that is lost is proposed again.
//!
//! # Pace
//! A step has as many keys as this machine applies in a few milliseconds, because other writes may
//! have to wait for it. While there are other writes the leader pauses after each step for as long
//! as the step took. It also waits while its flusher is behind.

use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver as _;
use tokio::time::{Instant, sleep};

use super::Writes;
use crate::actors::raft::engine::Leadership;
use crate::rpc::peer::ForwardedWrite;
use crate::types::limits::DELETE_STEP_KEYS;
use crate::types::{DeleteRangeResponse, Operation, OperationResponse, RequestError};

/// How long a step may take.
const STEP_MAX: Duration = Duration::from_secs(5);
/// How long to wait after a step that was not taken.
const PAUSE: Duration = Duration::from_millis(50);
/// How often to look whether the flusher has caught up.
const FLUSH_POLL: Duration = Duration::from_millis(5);
/// The longest rest between two steps.
const REST_MAX: Duration = Duration::from_millis(250);
/// A step that takes longer to be applied is followed by one of half as many keys.
const STEP_LONG: Duration = Duration::from_millis(8);
/// One that takes less than this, by one of twice as many.
const STEP_SHORT: Duration = Duration::from_millis(3);
/// The fewest keys of a step, and the keys of the first.
const STEP_KEYS_MIN: u64 = 64;
/// The longest that a caller waits before it is told how far the delete is.
const TELL_EVERY: Duration = Duration::from_secs(1);

/// The keys of the step after one of `keys` that took so long.
fn next_keys(keys: u64, took: Duration) -> u64 {
    let next = if took > STEP_LONG {
        keys / 2
    } else if took < STEP_SHORT {
        keys * 2
    } else {
        keys
    };
    next.clamp(STEP_KEYS_MIN, DELETE_STEP_KEYS)
}

impl Writes {
    /// Goes on with staged deletes while this node leads. Ends with consensus.
    pub async fn drive_deletes(self: Arc<Self>) {
        let mut deletes = self.engine.state().staged_deletes();
        let mut server = self.engine.server().clone();
        let mut keys = STEP_KEYS_MIN;
        loop {
            let next = deletes.borrow_and_update().open.first().map(|staged| staged.revision);
            drop(server.borrow_and_update());
            match next {
                Some(revision) if self.engine.leadership() == Leadership::Local => {
                    let taken = self.delete_step(revision, keys).await;
                    keys = next_keys(keys, self.engine.state().last_delete_step());
                    if !taken {
                        tokio::select! {
                            () = sleep(PAUSE) => {}
                            changed = server.changed() => if changed.is_err() { return },
                        }
                    }
                }
                _ => tokio::select! {
                    changed = deletes.changed() => if changed.is_err() { return },
                    changed = server.changed() => if changed.is_err() { return },
                },
            }
        }
    }

    /// Proposes one step and pauses after it. Returns whether the step was applied.
    async fn delete_step(&self, revision: u64, keys: u64) -> bool {
        while self.engine.state().is_flusher_behind() {
            sleep(FLUSH_POLL).await;
        }
        // The node stays up and serves reads until there is space again.
        if self.engine.state().space(0).budget.growable == 0 {
            tracing::warn!(revision, "a delete is paused because the disk is full; add disk space");
            sleep(STEP_MAX).await;
            return false;
        }
        let write = ForwardedWrite::of_cluster(Operation::ContinueDelete { revision, keys });
        let started = Instant::now();
        if let Err(error) = self.propose_local(write, started + STEP_MAX).await {
            tracing::debug!(revision, %error, "a step of a delete is proposed again");
            return false;
        }
        crate::failpoint::crash_point("delete.after_step");
        if self.proposals.read().pending > 0 {
            sleep(started.elapsed().min(REST_MAX)).await;
        }
        true
    }

    /// Replaces the response that a delete was staged by the delete's own, once it is complete.
    pub(super) async fn finished(
        &self,
        answered: Result<OperationResponse, RequestError>,
        deadline: Instant,
    ) -> Result<OperationResponse, RequestError> {
        match answered {
            Ok(OperationResponse::DeleteStaged { revision }) => {
                // The other half is left so that a client can be told that the delete goes on.
                let now = Instant::now();
                let half = deadline.saturating_duration_since(now) / 2;
                let latest = now + half.min(TELL_EVERY);
                let deleted = Box::pin(self.await_delete(revision, latest)).await?;
                let response = DeleteRangeResponse { revision, deleted, prev_kvs: Vec::new() };
                Ok(OperationResponse::DeleteRange(response))
            }
            // The first response is repeated to a retry; it may have been that a delete was staged.
            Ok(OperationResponse::Again(first)) => match *first {
                Ok(staged @ OperationResponse::DeleteStaged { .. }) => {
                    let finished = Box::pin(self.finished(Ok(staged), deadline)).await?;
                    Ok(OperationResponse::Again(Box::new(Ok(finished))))
                }
                other => Ok(OperationResponse::Again(Box::new(other))),
            },
            other => other,
        }
    }

    /// Waits until the delete at `revision` is finished: how many keys it deleted.
    async fn await_delete(&self, revision: u64, until: Instant) -> Result<u64, RequestError> {
        let mut deletes = self.engine.state().staged_deletes();
        let mut deleted = 0;
        loop {
            // Read before the staged deletes: the state publishes them first.
            let is_applied = self.engine.state().applied().borrow().revision >= revision;
            let known = deletes.borrow_and_update().clone();
            if let Some(deleted) = known.finished(revision) {
                return Ok(deleted);
            }
            match known.find(revision) {
                Some(staged) => deleted = staged.deleted,
                None if is_applied => {
                    let reason = format!("the delete at revision {revision} is done; ask again");
                    return Err(RequestError::OutcomeUnknown { reason });
                }
                None => {}
            }
            match tokio::time::timeout_at(until, deletes.changed()).await {
                Ok(Ok(())) => {}
                Ok(Err(_)) => {
                    let reason = "the node is stopping".to_owned();
                    return Err(RequestError::OutcomeUnknown { reason });
                }
                Err(_) => return Err(RequestError::DeleteUnderWay { revision, deleted }),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_has_as_many_keys_as_are_applied_in_a_few_milliseconds() {
        assert_eq!(next_keys(512, STEP_LONG * 2), 256);
        assert_eq!(next_keys(512, STEP_SHORT), 512);
        assert_eq!(next_keys(512, STEP_SHORT / 2), 1_024);
        assert_eq!(next_keys(DELETE_STEP_KEYS, Duration::ZERO), DELETE_STEP_KEYS);
        assert_eq!(next_keys(STEP_KEYS_MIN, STEP_LONG * 9), STEP_KEYS_MIN);
    }
}
