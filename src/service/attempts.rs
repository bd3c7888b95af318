//! Trying a change again, on behalf of a client that would not or may not do it itself.

use std::time::Duration;

use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use super::naming::WriteNames;
use super::session::Session;
use crate::types::{OperationError, RequestError, RequestId};

/// How often an attempt that is not answered looks whether another leader was elected.
const ATTEMPT_LOOK: Duration = Duration::from_secs(2);

/// The first pause between two attempts; doubles up to [`PAUSE_MAX`].
const PAUSE_MIN: Duration = Duration::from_millis(5);

/// The longest pause between two attempts.
const PAUSE_MAX: Duration = Duration::from_millis(100);

/// What the attempts at a change need.
pub(super) struct Attempts<'a> {
    pub(super) session: &'a Session,
    pub(super) names: &'a WriteNames,
    pub(super) within: Duration,
}

impl Attempts<'_> {
    /// Has a change applied once: tries under the same name until the outcome is known or the deadline
    /// has passed. `attempt` gets the name and the deadline; `bytes_of` gives the size of a response.
    pub(super) async fn run<T, F>(
        &self,
        deadline: Instant,
        attempt: impl Fn(RequestId, Instant) -> F,
        bytes_of: fn(&T) -> usize,
    ) -> Result<T, RequestError>
    where
        F: Future<Output = Result<T, RequestError>>,
    {
        let (user, now_ms) = (self.session.principal(), self.session.backend.applied_time_ms());
        let mut name = self.names.take(user, now_ms, self.within);
        let (mut pause, mut is_in_doubt) = (PAUSE_MIN, false);
        loop {
            let auth_revision = self.session.backend.auth.view().revision();
            let outcome = tokio::select! {
                biased;
                outcome = attempt(name.id(), deadline) => outcome,
                () = self.superseded(deadline) => Err(unknown()),
            };
            let error = match outcome {
                Ok(response) => {
                    if let Some(id) = name.delivered(bytes_of(&response)) {
                        // The caller must still get its response in time.
                        let left = deadline.saturating_duration_since(Instant::now());
                        let until = Instant::now() + ATTEMPT_LOOK.min(left / 2);
                        let _ =
                            timeout_at(until, Box::pin(self.session.acknowledge(id, until))).await;
                    }
                    return Ok(response);
                }
                Err(error) => error,
            };
            if let RequestError::Operation(OperationError::SessionExpired { now_ms }) = &error
                && !is_in_doubt
            {
                // The state forgot the session before this change: nothing was applied.
                let next = self.names.take(user, *now_ms, self.within);
                std::mem::replace(&mut name, next).forget();
                continue;
            }
            is_in_doubt |= error.leaves_doubt();
            if self.may_succeed_anew(&error, auth_revision) {
                // The refusal is stored under this name, so no attempt under it is ever applied.
                (name, is_in_doubt) = (self.names.take(user, now_ms, self.within), false);
            } else if !error.is_retryable() && !lacks_session_room(&error) {
                // The state machine decides under the same name. Whoever else refuses the attempt
                // says nothing about an earlier one.
                let is_known = !is_in_doubt || matches!(error, RequestError::Operation(_));
                return Err(if is_known { error } else { unknown() });
            }
            if Instant::now() + pause >= deadline {
                return Err(if is_in_doubt { unknown() } else { error });
            }
            sleep(pause).await;
            pause = (pause * 2).min(PAUSE_MAX);
        }
    }

    /// Returns whether the state machine has refused a change for a reason that passes. `auth_revision`
    /// is the one by which it was authorised.
    fn may_succeed_anew(&self, error: &RequestError, auth_revision: u64) -> bool {
        match error {
            RequestError::Operation(
                OperationError::TooManyDeletes { .. } | OperationError::DeleteUnderWay { .. },
            ) => true,
            // The state machine does not know the credential, such as a certificate. This node does.
            RequestError::Operation(OperationError::PermissionDenied { .. }) => {
                self.session.backend.raft.access().revision != auth_revision
            }
            _ => false,
        }
    }

    /// Returns when an attempt should be given up. Under the same leader it is not: the state may keep
    /// only the revision of a large response, so a second attempt could learn less than the first.
    async fn superseded(&self, deadline: Instant) {
        let term = || self.session.backend.raft.progress().term;
        let began = term();
        loop {
            sleep_until(deadline.min(Instant::now() + ATTEMPT_LOOK)).await;
            if Instant::now() >= deadline || term() != began {
                return;
            }
        }
    }
}

/// Returns whether a change was not applied because no more responses can be kept for now.
fn lacks_session_room(error: &RequestError) -> bool {
    use OperationError::{TooManyResponsesKept, TooManySessions};
    matches!(error, RequestError::Operation(TooManySessions { .. } | TooManyResponsesKept { .. }))
}

fn unknown() -> RequestError {
    RequestError::OutcomeUnknown { reason: "no answer in time".to_owned() }
}
