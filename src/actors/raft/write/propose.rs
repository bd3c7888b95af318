//! How a write reaches the leader and the log, and how its response returns.
//!
//! # What must stay true
//! - "Not applied" is only said when it is certain. Once a command may be in any log, the response
//!   is the state machine's or [`RequestError::OutcomeUnknown`].
//! - A write is forwarded at most once: a node that receives a forwarded write never forwards it.
//! - A node has applied a write itself when it says that the write is applied: whatever it is asked next,
//!   it shows the new state, also where it does not ask the leader (a serializable read, the revision at
//!   which a watch begins, who may do what). Only a node that lags by more than [`FOLLOW_MAX`] responds
//!   before.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver as _;
use openraft::errors::ClientWriteError;
use openraft::raft::ClientWriteResult;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout_at};

use super::Writes;
use super::counts::Pending;
use super::long_writes::{Attempt, Outcome};
use super::queue::ProposedEntry;
use crate::actors::raft::engine::Leadership;
use crate::clock;
use crate::consensus::{EncodedCommands, Told, TypeConfig};
use crate::rpc::peer::{AppliedWrite, ForwardedWrite, Lane, PeerCallError};
use crate::telemetry::SlowPart;
use crate::types::entry_commands::join_commands;
use crate::types::{LogCommand, LogOperation, NodeId, OperationResponse, RequestError};

/// How long the response to a forwarded write waits until this node has applied the write too. One that
/// lags far behind, because it installs a snapshot for example, does not hold up the response.
const FOLLOW_MAX: Duration = Duration::from_secs(1);

/// How long a former leader may still take to respond to a forwarded write.
const REPLACED_PATIENCE: Duration = Duration::from_millis(300);

impl Writes {
    /// Proposes a write on any node and returns the state machine's response.
    pub async fn propose(
        &self,
        write: &ForwardedWrite,
        deadline: Instant,
    ) -> Result<OperationResponse, RequestError> {
        let give_up = self.engine.give_up_at(deadline);
        loop {
            let attempt = match self.engine.leadership() {
                Leadership::Local => self.propose_here(write, deadline).await,
                Leadership::Remote { node_id, addr } => {
                    // This direction of the append lane is free: only a leader appends. Large
                    // values on the control lane would hold up heartbeats.
                    let peer = self.engine.peers().peer(node_id, &addr, Lane::Append);
                    let _awaits = self.replication.await_commits();
                    let left = deadline.saturating_duration_since(Instant::now());
                    // The leader may run an older release until the upgrade is finished.
                    let mut write = write.clone();
                    if write.operation.base().is_none() {
                        let format = self.members.format_for(&write.operation)?;
                        write.operation = write.operation.into_format(format);
                    }
                    // Boxed: a call to a peer is large, and every write would carry room for it.
                    let answered = Box::pin(async {
                        tokio::select! {
                            biased;
                            answered = peer.propose(write, left) => answered,
                            lost = self.replaced(node_id) => Err(lost),
                        }
                    })
                    .await;
                    if let Ok(applied) = &answered {
                        self.follow(applied.index, deadline).await;
                    }
                    forwarded(answered)
                }
                Leadership::Unknown => Attempt::NotTaken("no leader is known".to_owned()),
            };
            match attempt {
                Attempt::Done(result) => {
                    return self.finished(result.map(|applied| applied.response), deadline).await;
                }
                Attempt::NotTaken(reason) => self.engine.await_leader(give_up, reason).await?,
            }
        }
    }

    /// Proposes a write on this node, which must lead: what a peer forwards.
    pub async fn propose_local(
        &self,
        write: ForwardedWrite,
        deadline: Instant,
    ) -> Result<AppliedWrite, RequestError> {
        // The response would come from a state that this node does not trust.
        self.engine.trust().check_serves()?;
        match self.propose_here(&write, deadline).await {
            Attempt::Done(result) => result,
            Attempt::NotTaken(reason) => Err(RequestError::Unavailable { reason }),
        }
    }

    async fn propose_here(&self, write: &ForwardedWrite, deadline: Instant) -> Attempt {
        if Instant::now() >= deadline {
            return Attempt::Done(Err(RequestError::DeadlinePassed));
        }
        if let Some(earlier) = self.long_writes.joined(write) {
            return attempted(earlier, deadline).await;
        }
        let format = match self.members.format_for(&write.operation) {
            Ok(format) => format,
            Err(refused) => return Attempt::Done(Err(refused)),
        };
        match self.await_space(&write.operation, deadline).await {
            Ok(()) => {}
            Err(RequestError::Unavailable { reason }) => return Attempt::NotTaken(reason),
            Err(refusal) => return Attempt::Done(Err(refusal)),
        }
        let command = match self.scanned(&write.operation, format, deadline).await {
            Ok(operation) => self.command(write, operation).encode_in(format),
            Err(RequestError::Unavailable { reason }) => return Attempt::NotTaken(reason),
            Err(refusal) => return Attempt::Done(Err(refusal)),
        };
        let bytes = command.len();
        let pending = self.proposals.begin(bytes);
        let may_take_long = write.operation.may_take_long();
        let Some(outcome) = self.queue.push(command, may_take_long) else {
            return Attempt::NotTaken("consensus takes no more writes".to_owned());
        };
        let written = committed(outcome, pending);
        let began = clock::monotonic();
        let attempt = match self.long_writes.begin(write, written) {
            Ok(outcome) => attempted(outcome, deadline).await,
            Err(written) => timeout_at(deadline, written).await.unwrap_or_else(|_| late()),
        };
        if let Some(took) = self.slow.is_slow(began) {
            let (name, trace) = ("commit and apply", write.request_id);
            let part = SlowPart { name, trace, is_whole: false, took };
            self.slow.write(part, format_args!("bytes={bytes}"));
        }
        attempt
    }

    /// Returns a while after another node has taken over from `leader`. A leader that has handed over
    /// responds meanwhile; one that hangs or is cut off never does.
    async fn replaced(&self, leader: NodeId) -> PeerCallError {
        loop {
            let is_replaced = self.engine.leader_id().is_some_and(|current| current != leader);
            sleep(REPLACED_PATIENCE).await;
            if is_replaced {
                return PeerCallError::Lost { reason: "another node leads".to_owned() };
            }
        }
    }

    /// Waits until this node has applied the entry `index`, which the leader has. If it does not in
    /// time, the write is applied all the same.
    async fn follow(&self, index: u64, deadline: Instant) {
        // It still lacks an entry that it was late for, so waiting would only slow every write.
        if self.engine.applied_log_id().map_or(0, |id| id.index) < self.late_for.load(Relaxed) {
            return;
        }
        let mut applied = self.engine.state().applied();
        let follows =
            applied.wait_for(|applied| applied.log_id.is_some_and(|id| id.index >= index));
        let late = Instant::now() + FOLLOW_MAX;
        let give_up = self.engine.give_up_at(deadline).min(late);
        if timeout_at(give_up, follows).await.is_err() && give_up == late {
            self.late_for.fetch_max(index, Relaxed);
        }
    }

    /// Hands over commands as they come. Ends with consensus.
    pub async fn submit_queued(self: Arc<Self>) {
        let mut server = self.engine.server().clone();
        let mut stopped = pin!(async { while server.changed().await.is_ok() {} });
        loop {
            let proposals = tokio::select! {
                proposals = self.queue.next() => proposals,
                () = &mut stopped => return self.queue.close(),
            };
            for ProposedEntry { proposals, room } in proposals {
                let (commands, waiting): (Vec<_>, Vec<_>) =
                    proposals.into_iter().map(|proposal| (proposal.command, proposal.told)).unzip();
                let commands = EncodedCommands(join_commands(&commands));
                let told = Told::new(move |written| {
                    tell(waiting, written);
                    drop(room);
                });
                // When consensus has stopped, this is dropped, which tells whoever waits.
                let _ = self.engine.raft().client_write_ff(commands, Some(told)).await;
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

/// Tells each of those who wait for the commands of an entry what became of theirs.
fn tell(waiting: Vec<oneshot::Sender<Attempt>>, written: ClientWriteResult<TypeConfig>) {
    // Whoever gave up does not hear of it.
    match written {
        Ok(written) => {
            let index = written.log_id.index;
            for (waits, response) in waiting.into_iter().zip(written.data.0) {
                let applied = response.map(|response| AppliedWrite { index, response });
                let _ = waits.send(Attempt::Done(applied.map_err(RequestError::from)));
            }
        }
        Err(error) => {
            for waits in waiting {
                let _ = waits.send(refused(&error));
            }
        }
    }
}

/// Waits until a command is committed and applied.
async fn committed(outcome: oneshot::Receiver<Attempt>, pending: Pending) -> Attempt {
    let attempt = outcome.await.unwrap_or_else(|_dropped| unknown("consensus stopped"));
    if let Attempt::Done(Ok(_) | Err(RequestError::Operation(_))) = attempt {
        pending.committed();
    }
    attempt
}

/// Waits for the outcome of an attempt that goes on without its caller.
async fn attempted(mut outcome: Outcome, deadline: Instant) -> Attempt {
    match timeout_at(deadline, outcome.wait_for(Option::is_some)).await {
        Ok(Ok(known)) => known.clone().expect("waited for an outcome"),
        Ok(Err(_abandoned)) => unknown("the write was abandoned"),
        Err(_elapsed) => late(),
    }
}

fn late() -> Attempt {
    unknown("the deadline passed before the write was committed")
}

fn unknown(reason: &str) -> Attempt {
    Attempt::Done(Err(RequestError::OutcomeUnknown { reason: reason.to_owned() }))
}

fn refused(error: &ClientWriteError<TypeConfig>) -> Attempt {
    match error {
        ClientWriteError::ForwardToLeader(_) => {
            Attempt::NotTaken("this node does not lead".to_owned())
        }
        ClientWriteError::LogEntryDiscarded(_) => {
            unknown("leadership changed while the write was under way")
        }
        // The other errors are of membership changes; whatever comes here may have failed late.
        other => unknown(&other.to_string()),
    }
}

fn forwarded(result: Result<AppliedWrite, PeerCallError>) -> Attempt {
    match result {
        Ok(applied) => Attempt::Done(Ok(applied)),
        Err(PeerCallError::Unreachable { reason }) => {
            Attempt::NotTaken(format!("the leader cannot be reached: {reason}"))
        }
        Err(PeerCallError::Request(RequestError::Unavailable { reason })) => {
            Attempt::NotTaken(reason)
        }
        Err(PeerCallError::Request(error)) => Attempt::Done(Err(error)),
        Err(PeerCallError::Lost { reason }) => {
            unknown(&format!("the connection to the leader was lost: {reason}"))
        }
        Err(PeerCallError::Refused(refusal)) => unknown(&refusal.to_string()),
    }
}
