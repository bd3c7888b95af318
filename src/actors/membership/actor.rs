//! The membership actor. On the leader it drives joins and makes changes of the membership. On
//! every node it publishes who that node is, and finds out when it is no member any more.
//!
//! # On failure
//! The steps under way are abandoned with the actor, and its successor starts them again. Requests
//! under way end as unknown.

use std::time::Duration;

use ractor::{Actor, ActorProcessingErr, ActorRef};
use tokio::time::{Instant, sleep};

use super::changes::{ChangeEnded, Changes};
use super::context::StepContext;
use super::join::{JoinEvent, Joins};
use super::publish::{PublishError, Registration, announce, publish};
use super::status::{self, STATUS_PAUSE};
use crate::actors::exit::{Exit, ExitReason};
use crate::actors::mailbox::{Reply, Slot};
use crate::actors::myself::Myself;
use crate::runtime::Tasks;
use crate::telemetry::NodeMetrics;
use crate::types::{ClusterRequest, ClusterResponse, MembershipStatus};

/// How often the joins are looked at.
const TICK: Duration = Duration::from_millis(100);
/// How long one attempt to publish may take.
const TRY_MAX: Duration = Duration::from_secs(5);
/// The pause after a failed attempt to publish.
const PUBLISH_PAUSE: Duration = Duration::from_millis(500);
/// A node that heard no leader for this long asks whether it is still a member.
const SILENCE_MAX: Duration = Duration::from_millis(500);
/// After how many unanswered questions in a row the log first reports them: about ten seconds.
const UNANSWERED_FIRST: u64 = 5;
/// After how many further ones it repeats that.
const UNANSWERED_EVERY: u64 = 150;
/// After so many answers in a row from a leader that it does not hear, a member sends its address.
const UNREACHED_EVERY: u64 = 3;

/// What the membership actor is told.
pub enum MembershipMessage {
    /// An operator or a joining node asks something of the leader. Replies when it is done.
    Request(Box<ClusterRequest>, Instant, Reply<ClusterResponse>, Slot),
    /// Something has happened in a join. Sent by the snapshot actor and by its own tasks; no reply.
    Join(JoinEvent),
    /// A change of the membership has ended. Sent by its task; no reply.
    ChangeEnded(ChangeEnded),
    /// Look at the joins. Sent by its own timer; no reply.
    Tick,
    /// A join may have begun or been cancelled. Sent when the node registry changes; no reply.
    RegistryChanged,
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
    pub exit: Exit,
    /// Where joins are counted.
    pub metrics: NodeMetrics,
    /// Its tasks.
    pub tasks: Tasks,
}

/// What the actor owns.
pub struct MembershipState {
    args: MembershipArgs,
    myself: Myself<MembershipMessage>,
    joins: Joins,
    changes: Changes,
    /// When this node next asks whether it is still a member, while it may not be.
    asks_at: Option<Instant>,
    /// Whether it has seen itself as a member.
    was_member: bool,
    /// Whether the cluster is being asked about that.
    asking: bool,
    /// How often in a row nobody has answered.
    unanswered: u64,
    /// How often in a row a leader has answered that does not reach this node.
    unreached: u64,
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
        let myself = Myself::new(myself, args.tasks.clone());
        let context = &args.context;
        args.tasks.run_job("publish", publish_until_done(args.clone()));
        myself.every("timer", TICK, || MembershipMessage::Tick);
        myself.on_change("follow", context.members.watch_node_registry(), || {
            MembershipMessage::RegistryChanged
        });
        Ok(MembershipState {
            joins: Joins::new(
                context.clone(),
                args.metrics.clone(),
                myself.map(MembershipMessage::Join),
            ),
            changes: Changes::new(context.clone(), myself.map(MembershipMessage::ChangeEnded)),
            args,
            myself,
            asks_at: None,
            was_member: false,
            asking: false,
            unanswered: 0,
            unreached: 0,
        })
    }

    async fn handle(
        &self,
        _myself: ActorRef<MembershipMessage>,
        message: MembershipMessage,
        state: &mut MembershipState,
    ) -> Result<(), ActorProcessingErr> {
        match message {
            MembershipMessage::Request(request, deadline, reply, slot) => {
                state.changes.request(*request, deadline, reply, slot);
            }
            MembershipMessage::Join(event) => state.joins.handle(event, &mut state.changes),
            MembershipMessage::ChangeEnded(ChangeEnded) => state.changes.run_next(),
            MembershipMessage::Tick => on_tick(state),
            MembershipMessage::RegistryChanged => state.joins.drive(&mut state.changes),
            MembershipMessage::CheckStanding(_slot) => ask(state),
            MembershipMessage::StatusKnown(status) => on_status_known(state, status),
            #[cfg(test)]
            MembershipMessage::Panic => panic!("asked to fail"),
        }
        Ok(())
    }
}

/// Tries until the replicated state says of this node what is true.
async fn publish_until_done(MembershipArgs { context, own, exit, .. }: MembershipArgs) {
    loop {
        match publish(&context, &own, Instant::now() + TRY_MAX).await {
            Ok(()) => return tracing::debug!(client_addr = own.client_addr, "published"),
            Err(PublishError::NotRecognised(reason)) => {
                return exit.report(ExitReason::NotRecognised(reason));
            }
            Err(error) => tracing::debug!(%error, "could not publish what this node is yet"),
        }
        sleep(PUBLISH_PAUSE).await;
    }
}

fn on_tick(state: &mut MembershipState) {
    state.joins.drive(&mut state.changes);
    let members = &state.args.context.members;
    let view = members.view();
    if !view.leads_a_quorum() {
        return check_membership(state);
    }
    (state.asks_at, state.unanswered, state.unreached) = (None, 0, 0);
    if view.is_joint() || !members.node_registry().leaving.is_empty() {
        state.changes.complete_abandoned();
    }
}

/// A node that hears no leader or no quorum, or is not in the membership that it knows, asks whether
/// it is still a member: the leader stops talking to a node that was removed.
fn check_membership(state: &mut MembershipState) {
    let StepContext { raft, members, .. } = &state.args.context;
    let view = members.view();
    // A learner that was removed still names the leader it had; only the silence shows it.
    let is_member = view.contains(raft.node().node_id);
    // A leader that was removed while it was away never hears of the next term.
    let belongs = is_member && !view.leads && members.unheard() < SILENCE_MAX;
    state.was_member |= is_member;
    if belongs || view.nodes.is_empty() {
        (state.asks_at, state.unanswered, state.unreached) = (None, 0, 0);
        return;
    }
    // One that was given a snapshot and is not added yet has more time.
    let first = if state.was_member { Duration::ZERO } else { STATUS_PAUSE };
    let now = Instant::now();
    if *state.asks_at.get_or_insert(now + first) <= now {
        state.asks_at = Some(now + STATUS_PAUSE);
        ask(state);
    }
}

/// Asks the cluster whether this node is still a member, unless the question is under way or this
/// node leads a quorum.
fn ask(state: &mut MembershipState) {
    if state.asking || state.args.context.members.view().leads_a_quorum() {
        return;
    }
    state.asking = true;
    let context = state.args.context.clone();
    state
        .myself
        .run("status", async move { MembershipMessage::StatusKnown(status::ask(&context).await) });
}

fn on_status_known(state: &mut MembershipState, status: Option<MembershipStatus>) {
    state.asking = false;
    match status {
        Some(MembershipStatus::Removed) => state.args.exit.report(ExitReason::Removed),
        Some(MembershipStatus::JoinFailed { reason }) => {
            state.args.exit.report(ExitReason::JoinFailed(reason));
        }
        Some(MembershipStatus::Member) if !state.args.context.members.is_led() => {
            (state.unanswered, state.unreached) = (0, state.unreached + 1);
            if state.unreached.is_multiple_of(UNREACHED_EVERY) {
                let MembershipArgs { context, own, exit, tasks, .. } = state.args.clone();
                tasks.run_job("announce", async move {
                    if let Err(PublishError::NotRecognised(reason)) =
                        announce(&context, &own, true).await
                    {
                        exit.report(ExitReason::NotRecognised(reason));
                    }
                });
            }
        }
        Some(MembershipStatus::Member | MembershipStatus::Joining) => state.unanswered = 0,
        None => {
            state.unanswered += 1;
            if state.was_member && state.unanswered % UNANSWERED_EVERY == UNANSWERED_FIRST {
                status::report_unanswered(&state.args.context);
            }
        }
    }
}
