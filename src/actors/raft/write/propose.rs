//! Takes a write to the leader and into the log, and returns its response.
//!
//! # Invariants
//! - A write is reported as not applied only if that is certain. Once a command may be in any log,
//!   the response is either the state machine's or [`RequestError::OutcomeUnknown`].
//! - A node that receives a forwarded write never forwards it again. The first node repeats a write
//!   only if it is certain that the last attempt was not applied.

use std::pin::pin;
use std::sync::Arc;

use openraft::errors::ClientWriteError;
use openraft::raft::ClientWriteResult;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

use super::Writes;
use super::counts::Pending;
use super::large_writes::{Attempt, Outcome};
use super::queue::ProposedEntry;
use super::scans::CONTENDED;
use crate::actors::raft::engine::Leadership;
use crate::clock;
use crate::consensus::{EncodedCommands, OutcomeCallback, TypeConfig};
use crate::machine::OUTDATED;
use crate::rpc::peer::{AppliedWrite, ForwardedWrite};
use crate::runtime::with_deadline;
use crate::telemetry::SlowPart;
use crate::types::command::stamp;
use crate::types::entry_commands::join_commands;
use crate::types::{LogCommand, LogOperation, OperationResponse, RequestError};

impl Writes {
    /// Proposes a write on any node and returns the state machine's response.
    pub async fn propose(
        &self,
        write: &ForwardedWrite,
        deadline: Instant,
    ) -> Result<OperationResponse, RequestError> {
        let give_up = self.engine.leader_wait_deadline(deadline);
        loop {
            let attempt = match self.engine.leadership() {
                Leadership::Local => self.propose_here(write, deadline).await,
                Leadership::Remote { node_id, addr } => {
                    self.forward((node_id, addr), write, deadline).await
                }
                Leadership::Unknown => Attempt::NotAccepted("no leader is known".to_owned()),
            };
            match attempt {
                Attempt::Done(result) => {
                    return self.finished(result.map(|applied| applied.response), deadline).await;
                }
                Attempt::NotAccepted(reason) => self.engine.await_leader(give_up, reason).await?,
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
        }
    }

    async fn propose_here(&self, write: &ForwardedWrite, deadline: Instant) -> Attempt {
        if Instant::now() >= deadline {
            return Attempt::Done(Err(RequestError::DeadlinePassed));
        }
        if let Some(earlier) = self.large_writes.joined(write) {
            return attempted(earlier, deadline).await;
        }
        let format = match self.members.format_for(&write.operation) {
            Ok(format) => format,
            Err(refused) => return Attempt::Done(Err(refused)),
        };
        match self.await_space(&write.operation, deadline).await {
            Ok(()) => {}
            Err(RequestError::Unavailable { reason }) => return Attempt::NotAccepted(reason),
            Err(refusal) => return Attempt::Done(Err(refusal)),
        }
        let command = match self.scanned(write, format, deadline).await {
            Ok(operation) => self.command(write, operation).encode_in(format),
            Err(RequestError::Unavailable { reason }) => return Attempt::NotAccepted(reason),
            Err(refusal) => return Attempt::Done(Err(refusal)),
        };
        let bytes = command.len();
        let pending = self.proposals.begin(bytes);
        let may_take_long = write.operation.may_take_long();
        let Some(outcome) = self.queue.push(command, may_take_long) else {
            return Attempt::NotAccepted("consensus is not accepting writes".to_owned());
        };
        let written = committed(outcome, pending);
        let began = clock::monotonic();
        let attempt = match self.large_writes.begin(write, written) {
            Ok(outcome) => attempted(outcome, deadline).await,
            Err(written) => with_deadline(deadline, pin!(written)).await.unwrap_or_else(late),
        };
        if let Some(took) = self.slow.is_slow(began) {
            let (name, trace) = ("commit and apply", write.request_id);
            let part = SlowPart { name, trace, is_root: false, took };
            self.slow.write(part, format_args!("bytes={bytes}"));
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
                    Err(refusal) if refusal == OUTDATED => {
                        Attempt::NotAccepted(CONTENDED.to_owned())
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
async fn committed(outcome: oneshot::Receiver<Attempt>, pending: Pending) -> Attempt {
    let attempt = outcome.await.unwrap_or_else(|_dropped| unknown("consensus stopped"));
    match &attempt {
        Attempt::Done(Ok(_) | Err(RequestError::Operation(_))) => pending.committed(),
        Attempt::NotAccepted(reason) if reason == CONTENDED => pending.committed(),
        _ => {}
    }
    attempt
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
