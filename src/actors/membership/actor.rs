//! The actor that drives joins on the leader, and publishes its own node on every one.
//!
//! The leader looks at every open join when the node registry changes, and on each tick. If no step
//! of a join is under way, the actor starts the step that the plan names. The step's outcome comes
//! back as a message with the join's id. From it follows the join's next record, which is written
//! into the replicated state; then the next step begins. In the same way the actor completes
//! removals, and changes of the membership that a dead leader left half done.
//!
//! # What must stay true
//! - One step for each join at a time. A join that is cancelled loses its step.
//! - Nothing is awaited in `handle`.
//!
//! # On failure
//! The steps under way are abandoned with the actor, and its successor starts them again.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::time::Duration;

use ractor::{Actor, ActorProcessingErr, ActorRef};
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep};

use super::context::{StepContext, propose};
use super::leaving::complete_changes;
use super::plan::{self, Next, Outcome, RETRY_PAUSE};
use super::publish::{PublishError, Registration, publish};
use super::status::{self, STATUS_PAUSE};
use crate::actors::mailbox::Slot;
use crate::actors::supervisor_message::SupervisorMessage;
use crate::actors::timer::Timer;
use crate::failpoint::crash_point;
use crate::telemetry::NodeMetrics;
use crate::types::{
    ClusterOperation, JoinId, JoinPhase, JoinProgress, JoinRecord, MembershipStatus,
};

/// How often the joins are looked at.
const TICK: Duration = Duration::from_millis(100);
/// How long one attempt to publish may take.
const TRY_MAX: Duration = Duration::from_secs(5);
/// The pause after a failed attempt to publish.
const PUBLISH_PAUSE: Duration = Duration::from_millis(500);
/// A node that heard no leader for this long asks whether it is still a member.
const SILENCE_MAX: Duration = Duration::from_millis(500);

/// What the membership actor is told.
pub enum MembershipMessage {
    /// Check that the replicated state says of this node what is true. Sent by itself; no reply.
    Check,
    /// An attempt to publish ended. Sent by its task; no reply.
    Published(Result<(), PublishError>),
    /// Look at the joins. Sent by its own timer; no reply.
    Tick,
    /// A join may have begun or been cancelled. Sent when the node registry changes; no reply.
    RegistryChanged,
    /// A step of a join ended. Sent by its task; no reply.
    Stepped {
        /// The join as it was when the step began.
        join: Box<JoinRecord>,
        /// How it ended.
        outcome: Box<Outcome>,
    },
    /// The next record of a join is written or could not be, or the pause before a retry is over.
    /// Sent by the task; no reply.
    Recorded(JoinId),
    /// The attempt to complete what a dead leader left half done has ended. Sent by its task; no
    /// reply.
    Completed,
    /// Ask the cluster now whether this node is still a member. Sent when a peer says that it may
    /// not be; no reply.
    CheckStanding(Slot),
    /// The cluster answered what this node is to it; none when nobody did. Sent by the task that
    /// asked; no reply.
    StatusKnown(Option<MembershipStatus>),
    /// Fail, to prove supervision.
    #[cfg(test)]
    Panic,
}

/// What the actor starts with.
#[derive(Clone)]
pub struct MembershipArgs {
    /// What joins and changes of the membership are done with.
    pub context: StepContext,
    /// What this node registers of itself.
    pub own: Registration,
    /// Told when this node does not belong to the cluster any more.
    pub supervisor: ActorRef<SupervisorMessage>,
    /// Where joins are counted.
    pub metrics: NodeMetrics,
}

/// What the actor owns.
pub struct MembershipState {
    args: MembershipArgs,
    _timers: [Timer; 2],
    running: HashMap<JoinId, Running>,
    /// Whether changes that were left half done are being completed.
    completing: bool,
    /// When this node next asks whether it is still a member, while it may not be.
    asks_at: Option<Instant>,
    /// Whether it has seen itself as a member.
    was_member: bool,
    /// Whether the cluster is being asked about that.
    asking: bool,
}

/// A step under way, or the writing of what followed from it.
struct Running {
    phase: JoinPhase,
    task: AbortHandle,
    /// Since when the step has been failing.
    failing: Option<Instant>,
    /// Whether the step has ended, and `task` writes the next record or pauses before a retry.
    is_recording: bool,
}

impl Running {
    /// Whether the task goes on when the registry has the join in this phase, or does not have it.
    fn goes_on(&self, phase: Option<JoinPhase>) -> bool {
        // The registry shows a record before its writer returns. Only the writer's message may begin the
        // next step, or that step would begin twice.
        self.is_recording || phase == Some(self.phase)
    }
}

impl Drop for MembershipState {
    fn drop(&mut self) {
        for running in self.running.values() {
            running.task.abort();
        }
    }
}

/// See the module.
pub struct MembershipActor;

impl Actor for MembershipActor {
    type Msg = MembershipMessage;
    type State = MembershipState;
    type Arguments = MembershipArgs;

    async fn pre_start(
        &self,
        myself: ActorRef<MembershipMessage>,
        args: MembershipArgs,
    ) -> Result<MembershipState, ActorProcessingErr> {
        myself.send_message(MembershipMessage::Check)?;
        let node_registry = args.context.members.watch_node_registry();
        Ok(MembershipState {
            args,
            _timers: [
                Timer::every(TICK, myself.clone(), || MembershipMessage::Tick),
                Timer::on_change(node_registry, myself, || MembershipMessage::RegistryChanged),
            ],
            running: HashMap::new(),
            completing: false,
            asks_at: None,
            was_member: false,
            asking: false,
        })
    }

    async fn handle(
        &self,
        myself: ActorRef<MembershipMessage>,
        message: MembershipMessage,
        state: &mut MembershipState,
    ) -> Result<(), ActorProcessingErr> {
        match message {
            MembershipMessage::Check => on_check(state, myself),
            MembershipMessage::Published(outcome) => on_published(state, outcome, myself),
            MembershipMessage::Tick => on_tick(state, &myself),
            MembershipMessage::RegistryChanged => {
                drive_joins(state, state.args.context.members.view().leads, &myself);
            }
            MembershipMessage::Stepped { join, outcome } => {
                on_stepped(state, &join, *outcome, myself);
            }
            MembershipMessage::Recorded(join_id) => on_recorded(state, join_id, &myself),
            MembershipMessage::Completed => state.completing = false,
            MembershipMessage::CheckStanding(_slot) => ask(state, &myself),
            MembershipMessage::StatusKnown(membership_status) => {
                on_status_known(state, membership_status)
            }
            #[cfg(test)]
            MembershipMessage::Panic => panic!("asked to fail"),
        }
        Ok(())
    }
}

fn on_check(state: &MembershipState, myself: ActorRef<MembershipMessage>) {
    let args = state.args.clone();
    tokio::spawn(async move {
        let published = publish(&args.context, &args.own, Instant::now() + TRY_MAX).await;
        // When the actor is gone its successor checks anew.
        let _ = myself.send_message(MembershipMessage::Published(published));
    });
}

fn on_published(
    state: &MembershipState,
    outcome: Result<(), PublishError>,
    myself: ActorRef<MembershipMessage>,
) {
    match outcome {
        Ok(()) => tracing::debug!(client_addr = state.args.own.client_addr, "published"),
        Err(PublishError::NotRecognised(reason)) => {
            leave(state, SupervisorMessage::NotRecognised(reason));
        }
        Err(error) => {
            tracing::debug!(%error, "could not publish what this node is yet");
            tokio::spawn(async move {
                sleep(PUBLISH_PAUSE).await;
                // When the actor is gone its successor checks anew.
                let _ = myself.send_message(MembershipMessage::Check);
            });
        }
    }
}

fn on_tick(state: &mut MembershipState, myself: &ActorRef<MembershipMessage>) {
    let view = state.args.context.members.view();
    drive_joins(state, view.leads, myself);
    if !view.leads {
        return check_membership(state, myself);
    }
    state.asks_at = None;
    let node_registry = state.args.context.members.node_registry();
    if !state.completing && (view.is_joint() || !node_registry.leaving.is_empty()) {
        complete(state, myself);
    }
}

/// Ends the steps that are no longer wanted. On the leader, gives a step to each open join without one.
fn drive_joins(state: &mut MembershipState, leads: bool, myself: &ActorRef<MembershipMessage>) {
    let node_registry = state.args.context.members.node_registry();
    state.running.retain(|join_id, running| {
        let phase = node_registry.joins.get(join_id).map(|join| join.progress.phase);
        let goes_on = leads && running.goes_on(phase);
        if !goes_on {
            running.task.abort();
        }
        goes_on
    });
    for join in node_registry.open_joins() {
        if leads && !state.running.contains_key(&join.join_id) {
            begin(state, join, None, myself);
        }
    }
}

/// Starts the step that a join is at.
fn begin(
    state: &mut MembershipState,
    join: &JoinRecord,
    failing: Option<Instant>,
    myself: &ActorRef<MembershipMessage>,
) {
    let Some(step) = plan::step(join) else { return };
    tracing::debug!(join = join.join_id, node = join.node_id, ?step, "a step of a join begins");
    let (context, join, myself) = (state.args.context.clone(), join.clone(), myself.clone());
    let (join_id, phase) = (join.join_id, join.progress.phase);
    let task = tokio::spawn(async move {
        let outcome = context.run(&join, step).await;
        let (join, outcome) = (Box::new(join), Box::new(outcome));
        // When the actor is gone its successor begins the step anew.
        let _ = myself.send_message(MembershipMessage::Stepped { join, outcome });
    });
    state.running.insert(
        join_id,
        Running { phase, task: task.abort_handle(), failing, is_recording: false },
    );
}

fn on_stepped(
    state: &mut MembershipState,
    join: &JoinRecord,
    outcome: Outcome,
    myself: ActorRef<MembershipMessage>,
) {
    let Some(running) = state.running.get_mut(&join.join_id) else { return };
    if running.is_recording || running.phase != join.progress.phase {
        return;
    }
    if let Outcome::Failed { reason } | Outcome::Hopeless { reason } = &outcome {
        running.failing.get_or_insert_with(Instant::now);
        tracing::info!(join = join.join_id, node = join.node_id, reason, "a step of a join failed");
    }
    let failing = running.failing.map_or(Duration::ZERO, |since| since.elapsed());
    let next = plan::next(join, outcome, failing);
    let (context, metrics) = (state.args.context.clone(), state.args.metrics.clone());
    let join = join.clone();
    let task = tokio::spawn(async move {
        match next {
            Next::Retry => sleep(RETRY_PAUSE).await,
            Next::Record(progress) => record(&context, &metrics, &join, progress).await,
        }
        // When the actor is gone its successor looks at the joins itself.
        let _ = myself.send_message(MembershipMessage::Recorded(join.join_id));
    });
    (running.task, running.is_recording) = (task.abort_handle(), true);
}

/// Writes how far a join is now. When that fails, pauses before the step is done again.
async fn record(
    context: &StepContext,
    metrics: &NodeMetrics,
    join: &JoinRecord,
    progress: JoinProgress,
) {
    let (join_id, node, phase) = (join.join_id, join.node_id, progress.phase);
    let operation = ClusterOperation::AdvanceJoin { join_id, from: join.progress.phase, progress };
    let written = propose(context, operation, Instant::now() + TRY_MAX).await;
    crash_point("join.recorded");
    match written {
        Ok(_) if phase.is_over() => {
            tracing::info!(join = join_id, node, outcome = phase.name(), "a join ended");
            metrics.join_ended(phase.name());
        }
        Ok(_) => tracing::info!(join = join_id, node, phase = phase.name(), "a join goes on"),
        Err(error) => {
            tracing::info!(join = join_id, %error, "a join's phase was not written");
            sleep(RETRY_PAUSE).await;
        }
    }
}

fn on_recorded(state: &mut MembershipState, join_id: JoinId, myself: &ActorRef<MembershipMessage>) {
    let before = match state.running.entry(join_id) {
        Entry::Occupied(running) if running.get().is_recording => running.remove(),
        // The message is from an earlier leadership of this node.
        _ => return,
    };
    let node_registry = state.args.context.members.node_registry();
    let Some(join) = node_registry.joins.get(&join_id).filter(|join| join.is_open()) else {
        return;
    };
    let same = join.progress.phase == before.phase;
    begin(state, join, before.failing.filter(|_| same), myself);
}

/// Completes a joint change that a dead leader left, and removals.
fn complete(state: &mut MembershipState, myself: &ActorRef<MembershipMessage>) {
    state.completing = true;
    let (context, myself) = (state.args.context.clone(), myself.clone());
    tokio::spawn(async move {
        complete_changes(&context).await;
        // When the actor is gone its successor looks for itself.
        let _ = myself.send_message(MembershipMessage::Completed);
    });
}

/// A node that hears no leader, or is not in the membership that it knows, asks whether it is still
/// a member: the leader stops talking to a node that was removed.
fn check_membership(state: &mut MembershipState, myself: &ActorRef<MembershipMessage>) {
    let StepContext { raft, members, .. } = &state.args.context;
    let view = members.view();
    // A learner that was removed still names the leader it had; only the silence shows it.
    let is_member = view.contains(raft.node().node_id);
    let belongs = is_member && members.unheard() < SILENCE_MAX;
    state.was_member |= is_member;
    if belongs || view.nodes.is_empty() {
        state.asks_at = None;
        return;
    }
    // One that was given a snapshot and is not added yet has more time.
    let first = if state.was_member { Duration::ZERO } else { STATUS_PAUSE };
    let now = Instant::now();
    if *state.asks_at.get_or_insert(now + first) <= now {
        state.asks_at = Some(now + STATUS_PAUSE);
        ask(state, myself);
    }
}

/// Asks the cluster whether this node is still a member, unless the question is under way or this
/// node leads.
fn ask(state: &mut MembershipState, myself: &ActorRef<MembershipMessage>) {
    if state.asking || state.args.context.members.view().leads {
        return;
    }
    state.asking = true;
    let (context, myself) = (state.args.context.clone(), myself.clone());
    tokio::spawn(async move {
        let membership_status = status::ask(&context).await;
        // When the actor is gone its successor asks anew.
        let _ = myself.send_message(MembershipMessage::StatusKnown(membership_status));
    });
}

fn on_status_known(state: &mut MembershipState, membership_status: Option<MembershipStatus>) {
    state.asking = false;
    match membership_status {
        Some(MembershipStatus::Removed) => leave(state, SupervisorMessage::Removed),
        Some(MembershipStatus::JoinFailed { reason }) => {
            leave(state, SupervisorMessage::JoinFailed(reason));
        }
        Some(MembershipStatus::Member | MembershipStatus::Joining) | None => {}
    }
}

fn leave(state: &MembershipState, message: SupervisorMessage) {
    // The supervisor is only gone when the node stops anyway.
    let _ = state.args.supervisor.send_message(message);
}
