//! Drives large deletes. A delete of many keys is staged first, and the leader then proposes one
//! step after another until all keys are deleted.
//!
//! Every node runs this loop, but only the leader proposes, so a new leader resumes where the last
//! one stopped. A duplicate step is harmless, and a lost one is proposed again.
//!
//! # Pacing
//! A step has as many keys as this machine applies in a few milliseconds, because other writes may
//! have to wait for it. While there are other writes, the leader pauses after each step for as long
//! as the step took. It also waits while its flusher is behind.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::Writes;
use crate::actors::raft::engine::Leadership;
use crate::rpc::peer::ForwardedWrite;
use crate::types::limits::DELETE_STEP_KEYS;
use crate::types::{DeleteRangeResponse, Operation, OperationResponse, RequestError};

/// The timeout of one step.
const STEP_MAX: Duration = Duration::from_secs(5);
/// The pause after a failed step.
const PAUSE: Duration = Duration::from_millis(50);
/// How often to check whether the flusher has caught up.
const FLUSH_POLL: Duration = Duration::from_millis(5);
/// The longest pause between two steps.
const STEP_PAUSE_MAX: Duration = Duration::from_millis(250);
/// If a step takes longer to apply, the next one has half as many keys.
const STEP_LONG: Duration = Duration::from_millis(8);
/// If a step takes less time to apply, the next one has twice as many keys.
const STEP_SHORT: Duration = Duration::from_millis(3);
/// The minimum number of keys in a step, and the number in the first step.
const STEP_KEYS_MIN: u64 = 64;
/// How long a caller waits at most before it gets a progress report.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

/// Returns the size of the next step, given the size and the duration of the last one.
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
    /// Drives staged deletes while this node leads. Runs until consensus stops.
    pub async fn drive_deletes(self: Arc<Self>) {
        let mut deletes = self.engine.state().staged_deletes();
        let mut server = self.engine.server().clone();
        let mut keys = STEP_KEYS_MIN;
        loop {
            let next = deletes.borrow_and_update().open.first().map(|staged| staged.revision);
            server.update();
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
            tracing::debug!(revision, %error, "a delete step failed; retrying");
            return false;
        }
        crate::failpoint::crash_point("delete.after_step");
        if self.proposals.read().pending > 0 {
            sleep(started.elapsed().min(STEP_PAUSE_MAX)).await;
        }
        true
    }

    /// Replaces a `DeleteStaged` response with the delete's final response, once it is complete.
    pub(super) async fn finished(
        &self,
        answered: Result<OperationResponse, RequestError>,
        deadline: Instant,
    ) -> Result<OperationResponse, RequestError> {
        match answered {
            Ok(OperationResponse::DeleteStaged { revision }) => {
                // The other half of the time is reserved for reporting to the client that the
                // delete continues.
                let now = Instant::now();
                let half = deadline.saturating_duration_since(now) / 2;
                let latest = now + half.min(PROGRESS_INTERVAL);
                let deleted = Box::pin(self.await_delete(revision, latest)).await?;
                let response = DeleteRangeResponse { revision, deleted, prev_kvs: Vec::new() };
                Ok(OperationResponse::DeleteRange(response))
            }
            // A retry gets the original response, which may also be `DeleteStaged`.
            Ok(OperationResponse::AlreadyApplied(first)) => match *first {
                Ok(staged @ OperationResponse::DeleteStaged { .. }) => {
                    let finished = Box::pin(self.finished(Ok(staged), deadline)).await?;
                    Ok(OperationResponse::AlreadyApplied(Box::new(Ok(finished))))
                }
                other => Ok(OperationResponse::AlreadyApplied(Box::new(other))),
            },
            // The response is final, but the client may compact or watch its revision next.
            Ok(response @ (OperationResponse::Txn(_) | OperationResponse::DeleteRange(_))) => {
                let (revision, mut deletes) =
                    (response.made_revision(), self.engine.state().staged_deletes());
                if deletes.borrow().find(revision).is_some() {
                    let written = deletes.wait_for(|deletes| deletes.find(revision).is_none());
                    let half = deadline.saturating_duration_since(Instant::now()) / 2;
                    drop(Box::pin(tokio::time::timeout(half, written)).await);
                }
                Ok(response)
            }
            other => other,
        }
    }

    /// Waits until the delete at `revision` has finished, and returns the number of deleted keys.
    async fn await_delete(&self, revision: u64, until: Instant) -> Result<u64, RequestError> {
        let mut deletes = self.engine.state().staged_deletes();
        let mut deleted = 0;
        loop {
            // Read this before the staged deletes, because the state publishes those first.
            let is_applied = self.engine.state().applied().borrow().revision >= revision;
            let known = deletes.borrow_and_update().clone();
            if let Some(deleted) = known.finished(revision) {
                return Ok(deleted);
            }
            match known.find(revision) {
                Some(staged) => deleted = staged.deleted,
                None if is_applied => {
                    let reason = format!(
                        "the delete at revision {revision} has finished; retry to get its result"
                    );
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
