//! Takes a write to the leader and into the log, and returns its response.
//!
//! # Invariants
//! - A write is reported as not applied only if that is certain. Once a command may be in any log,
//!   the response is either the state machine's or [`RequestError::OutcomeUnknown`].
//! - A node that receives a forwarded write never forwards it again. The first node repeats a write
//!   only if it is certain that the last attempt was not applied.
//! - A write that apply would refuse only because of unfinished deletes waits before it enters the
//!   log. Apply stores a refusal under the request's ID, so no retry could succeed.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use openraft::errors::ClientWriteError;
use openraft::raft::ClientWriteResult;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

use super::Writes;
use super::counts::Pending;
use super::large_writes::{Attempt, Outcome};
use super::queue::ProposedEntry;
use super::turns::Turn;
use crate::actors::raft::engine::Leadership;
use crate::clock;
use crate::consensus::{EncodedCommands, OutcomeCallback, TypeConfig};
use crate::failpoint::{Fault, planted};
use crate::rpc::peer::{AppliedWrite, ForwardedWrite};
use crate::runtime::with_deadline;
use crate::telemetry::{Marks, SlowPart, Stage, Times};
use crate::types::command::stamp;
use crate::types::entry_commands::join_commands;
use crate::types::{LogCommand, LogOperation, Operation, OperationResponse, Refusal, RequestError};

/// How often a waiting write checks the state and the leadership.
const WAIT_POLL: Duration = Duration::from_millis(25);

impl Writes {
    /// Proposes a write on any node and returns the state machine's response.
    pub async fn propose(
        &self,
        write: &ForwardedWrite,
        deadline: Instant,
    ) -> Result<OperationResponse, RequestError> {
        // The wait for a leader begins with the first failure, because an attempt can wait long.
        let (latest, mut give_up) = (self.engine.response_deadline(deadline), None);
        loop {
            let attempt = match self.engine.leadership() {
                Leadership::Local => self.propose_here(write, deadline).await,
                Leadership::Remote { node_id, addr } => {
                    self.forward((node_id, addr), write, deadline).await
                }
                Leadership::Unknown => Attempt::NotAccepted(Refusal::NoLeader.to_string()),
            };
            match attempt {
                Attempt::Done(result) => {
                    return self.finished(result.map(|applied| applied.response), deadline).await;
                }
                Attempt::NotAccepted(reason) => {
                    let give_up = give_up.get_or_insert_with(|| {
                        self.engine.leader_wait_deadline(deadline).min(latest)
                    });
                    self.engine.await_leader(*give_up, reason).await?;
                }
                Attempt::Outdated => unreachable!("the leader prepares an outdated write again"),
            }
        }
    }

    /// Proposes a write on this node, which must be the leader. Forwarded writes arrive here.
    pub async fn propose_local(
        &self,
        write: ForwardedWrite,
        deadline: Instant,
    ) -> Result<AppliedWrite, RequestError> {
        // The response would come from an untrusted state.
        self.engine.trust().check_serves()?;
        match self.propose_here(&write, deadline).await {
            Attempt::Done(result) => result,
            Attempt::NotAccepted(reason) => Err(RequestError::Unavailable { reason }),
            Attempt::Outdated => unreachable!("the leader prepares an outdated write again"),
        }
    }

    async fn propose_here(&self, write: &ForwardedWrite, deadline: Instant) -> Attempt {
        if Instant::now() >= deadline {
            return Attempt::Done(Err(RequestError::DeadlinePassed));
        }
        let (mut turn, give_up) =
            (self.turns.begin(write), self.engine.response_deadline(deadline));
        loop {
            let attempt = match self.large_writes.joined(write) {
                Some(earlier) => attempted(earlier, deadline).await,
                None => match self.admit(write, &mut turn, give_up, deadline).await {
                    Ok(Some((operation, format))) => {
                        self.commit(write, operation, format, deadline).await
                    }
                    Ok(None) => Attempt::Outdated,
                    Err(RequestError::Unavailable { reason }) => Attempt::NotAccepted(reason),
                    Err(refusal) => Attempt::Done(Err(refusal)),
                },
            };
            match &attempt {
                Attempt::Outdated if planted(Fault::ScanStarves) => {}
                Attempt::Outdated => turn.note_outdated(),
                Attempt::NotAccepted(_) => return attempt,
                Attempt::Done(Err(error)) if error.is_retryable() => return attempt,
                Attempt::Done(_) => {
                    turn.finish();
                    return attempt;
                }
            }
            if Instant::now() >= give_up {
                return Attempt::NotAccepted(Refusal::Outdated.to_string());
            }
        }
    }

    /// Waits until a write may enter the log, and returns what to propose in which format. Returns
    /// `None` if its scan is already outdated.
    async fn admit(
        &self,
        write: &ForwardedWrite,
        turn: &mut Turn<'_>,
        give_up: Instant,
        deadline: Instant,
    ) -> Result<Option<(LogOperation, u8)>, RequestError> {
        let (state, operation) = (self.engine.state(), &write.operation);
        let open = || state.staged_deletes().borrow().open.len();
        // A client polls its staged delete by retrying it. Apply only repeats the stored response.
        if let Some(request) = write.request_id.filter(|_| operation.may_take_long())
            && state.view().map_err(|error| self.engine.unreadable(&error))?.has_response(&request)
        {
            return Ok(Some((operation.clone(), self.members.format_for(operation)?)));
        }
        self.wait_until(give_up, || !turn.is_held()).await?;
        loop {
            // Leases expire in rounds, and the others must not wait for this one. It keeps its turn.
            if matches!(operation.base(), Some(Operation::ExpireLease { .. }))
                && !turn.try_stage(open)
            {
                return Err(RequestError::Overloaded { retry_after_ms: 0 });
            }
            let is_ready = || turn.try_stage(open) && !self.compacts_open_delete(operation);
            self.wait_until(give_up, is_ready).await?;
            let format = self.members.format_for(operation)?;
            self.await_space(operation, deadline).await?;
            let Some(long) = operation.base().filter(|it| it.may_take_long()) else {
                return Ok(Some((operation.clone(), format)));
            };
            let Some(prepared) = Box::pin(self.prepare(long, format, turn, give_up)).await? else {
                return Ok(None);
            };
            turn.claim_staging(prepared.staged_ranges);
            if turn.try_stage(open) {
                return Ok(Some((prepared.operation, format)));
            }
        }
    }

    /// Waits for a condition while this node leads, at most until `give_up`.
    pub(super) async fn wait_until(
        &self,
        give_up: Instant,
        mut is_ready: impl FnMut() -> bool,
    ) -> Result<(), RequestError> {
        loop {
            let released = self.turns.released();
            if is_ready() {
                return Ok(());
            }
            if Instant::now() >= give_up || !self.engine.is_leader() {
                return Err(Refusal::Outdated.into());
            }
            let _polls = timeout_at(give_up.min(Instant::now() + WAIT_POLL), released).await;
        }
    }

    /// Appends `operation` to the log on behalf of `write`, and waits until it is applied.
    pub(super) async fn commit(
        &self,
        write: &ForwardedWrite,
        operation: LogOperation,
        format: u8,
        deadline: Instant,
    ) -> Attempt {
        let command = self.command(write, operation).encode_in(format);
        let bytes = command.len();
        let pending = self.proposals.begin(bytes);
        let may_take_long = write.operation.may_take_long();
        let Some(outcome) = self.queue.push(command, may_take_long) else {
            return Attempt::NotAccepted("consensus is not accepting writes".to_owned());
        };
        let written = committed(outcome, pending);
        let began = clock::monotonic();
        let is_own_client = Marks::set(|marks| marks.stage = Stage::Proposed(began));
        let attempt = match self.large_writes.begin(write, written) {
            Ok(outcome) => attempted(outcome, deadline).await,
            Err(written) => with_deadline(deadline, pin!(written)).await.unwrap_or_else(late),
        };
        let index = match &attempt {
            Attempt::Done(Ok(applied)) => Some(applied.index),
            _ => None,
        };
        if let Some(index) = index {
            Marks::set(|marks| marks.stage = Stage::Applied(index));
        }
        if let Some(took) = self.slow.is_slow(began) {
            let (name, trace) = ("commit and apply", write.request_id);
            let part = SlowPart { name, trace, is_root: false, took };
            let mut times = Times::default();
            if let Some(passage) = index.and_then(|index| self.passage(index)) {
                times.add_passage(began, passage, began + took);
            }
            // A request of this node's own client has its own line.
            match is_own_client {
                true => self.slow.export(part, format_args!("bytes={bytes}{times}")),
                false => self.slow.write(part, format_args!("bytes={bytes}{times}")),
            }
        }
        attempt
    }

    /// Submits queued commands to openraft as they arrive. Runs until consensus stops.
    pub async fn submit_queued(self: Arc<Self>) {
        let mut server = self.engine.server().clone();
        let mut stopped = pin!(async { while server.changed().await.is_ok() {} });
        loop {
            let proposals = tokio::select! {
                proposals = self.queue.next() => proposals,
                () = &mut stopped => return self.queue.close(),
            };
            // Read here, the times are in log order unless the clock itself steps back.
            let wall_time_ms = u64::try_from(clock::wall().as_millis()).unwrap_or(u64::MAX);
            for ProposedEntry { proposals, permit } in proposals {
                let (commands, waiting): (Vec<_>, Vec<_>) = proposals
                    .into_iter()
                    .map(|proposal| (stamp(proposal.command, wall_time_ms), proposal.responder))
                    .unzip();
                let commands = EncodedCommands(join_commands(&commands));
                let responder = OutcomeCallback::new(move |written| {
                    send_results(waiting, written);
                    drop(permit);
                });
                // If consensus has stopped, the responder is dropped, which fails the waiting
                // callers.
                let _ = self.engine.raft().client_write_ff(commands, Some(responder)).await;
            }
        }
    }

    fn command(&self, write: &ForwardedWrite, operation: LogOperation) -> LogCommand {
        LogCommand {
            request_id: write.request_id,
            principal: write.principal.clone(),
            auth_revision: write.auth_revision,
            leader_time_ms: self.clock.replicated_time_ms(),
            operation,
        }
    }
}

/// Sends each waiting caller the result of its command.
fn send_results(waiting: Vec<oneshot::Sender<Attempt>>, written: ClientWriteResult<TypeConfig>) {
    // Sending fails harmlessly if a caller has given up.
    match written {
        Ok(written) => {
            let index = written.log_id.index;
            assert_eq!(written.data.0.len(), waiting.len(), "each command has its own response");
            for (caller, response) in waiting.into_iter().zip(written.data.0) {
                let _ = caller.send(match response {
                    Ok(response) => Attempt::Done(Ok(AppliedWrite { index, response })),
                    Err(refusal) if Refusal::of_apply(&refusal) == Some(Refusal::Outdated) => {
                        Attempt::Outdated
                    }
                    Err(refusal) => Attempt::Done(Err(refusal.into())),
                });
            }
        }
        Err(error) => {
            for caller in waiting {
                let _ = caller.send(refused(&error));
            }
        }
    }
}

/// Waits until a command is committed and applied.
async fn committed(outcome: oneshot::Receiver<Attempt>, _pending: Pending) -> Attempt {
    outcome.await.unwrap_or_else(|_dropped| unknown("consensus stopped"))
}

/// Waits for the outcome of an attempt that runs independently of its caller.
async fn attempted(mut outcome: Outcome, deadline: Instant) -> Attempt {
    match timeout_at(deadline, outcome.wait_for(Option::is_some)).await {
        Ok(Ok(known)) => known.clone().expect("waited for an outcome"),
        Ok(Err(_abandoned)) => unknown("the write was abandoned"),
        Err(_elapsed) => late(),
    }
}

pub(super) fn late() -> Attempt {
    unknown("the deadline passed before the write was committed")
}

pub(super) fn unknown(reason: &str) -> Attempt {
    Attempt::Done(Err(RequestError::OutcomeUnknown { reason: reason.to_owned() }))
}

fn refused(error: &ClientWriteError<TypeConfig>) -> Attempt {
    match error {
        ClientWriteError::ForwardToLeader(_) => {
            Attempt::NotAccepted("this node is not the leader".to_owned())
        }
        ClientWriteError::LogEntryDiscarded(_) => {
            unknown("leadership changed while the write was in flight")
        }
        // The other errors belong to membership changes. If one occurs anyway, the write may be in
        // the log.
        other => unknown(&other.to_string()),
    }
}
