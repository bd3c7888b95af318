//! Changing the voters, and what must hold before they are changed.
//!
//! # What must stay true
//! - Each change is made on the membership on which it was decided, and refused when another was
//!   made meanwhile.
//! - No change leaves voters of whom no majority is alive, unless an operator forces it.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::Instant;

use super::quorum;
use crate::actors::membership::context::{CHANGE_MAX, LAG_MAX, StepContext, has_caught_up};
use crate::actors::raft::{ChangeError, MembershipChange, MembershipView};
use crate::rpc::peer::Lane;
use crate::types::{NodeId, RequestError};

/// How long a voter may take to say that it is alive.
const ALIVE_MAX: Duration = Duration::from_millis(1_000);

/// The member that `name` names: by id, or by name.
pub(super) fn member(context: &StepContext, name: &str) -> Result<NodeId, RequestError> {
    let members = context.members.list();
    let by_id = name.parse::<NodeId>().ok();
    let found = members
        .iter()
        .find(|member| Some(member.id) == by_id)
        .or_else(|| members.iter().find(|member| member.name == name));
    found
        .map(|member| member.id)
        .ok_or_else(|| refused(format!("there is no member {name}; see 'chainfire member list'")))
}

pub(super) fn refuse_joining(context: &StepContext, node: NodeId) -> Result<(), RequestError> {
    match context.members.node_registry().open_join_of(node) {
        None => Ok(()),
        Some(_) => Err(refused(format!(
            "node {node} is joining; wait for it, or cancel it with 'chainfire member cancel {node}'"
        ))),
    }
}

pub(super) fn refuse_lagging(view: &MembershipView, node: NodeId) -> Result<(), RequestError> {
    if view.leads && has_caught_up(view, node) {
        return Ok(());
    }
    let Some(lag) = view.lag_of(node).filter(|_| view.leads) else {
        // A new leader learns it with the next heartbeat: whoever asked tries again.
        return Err(unavailable("it is not known yet how far the member is"));
    };
    Err(refused(format!(
        "member {node} lacks {lag} entries, more than {LAG_MAX}; wait until it has caught up"
    )))
}

/// The membership, when no change is under way.
pub(super) fn settled(context: &StepContext) -> Result<MembershipView, RequestError> {
    let view = context.members.view();
    if !view.leads {
        return Err(unavailable("this node does not lead"));
    }
    if view.is_joint() {
        return Err(unavailable("a change of the membership is being completed"));
    }
    Ok(view)
}

/// Asks each of the voters-to-be whether it is there: the last heartbeat may be of a node that has
/// died since, and a change that its voters cannot commit would stop the cluster. Those who are
/// leaving do not count: without them, too, a majority must be there.
pub async fn check_quorum(
    context: &StepContext,
    voters: &BTreeSet<NodeId>,
    force: bool,
) -> Result<(), RequestError> {
    let asked = voters.iter().map(|id| async { is_alive(context, *id).await.then_some(*id) });
    let alive = join_all(asked).await.into_iter().flatten().collect();
    let leaving = context.members.node_registry().leaving.keys().copied().collect();
    quorum::check(voters, &leaving, &alive, force).map_err(|loss| refused(loss.to_string()))
}

/// Whether a member answers at this moment.
pub(super) async fn is_alive(context: &StepContext, node: NodeId) -> bool {
    if node == context.raft.node().node_id {
        return true;
    }
    let members = context.members.list();
    let Some(member) = members.iter().find(|member| member.id == node) else { return false };
    let peer = context.members.connection(member.id, &member.peer_addr, Lane::Control);
    peer.status(ALIVE_MAX).await.is_ok()
}

pub(super) async fn set_voters(
    context: &StepContext,
    view: &MembershipView,
    voters: BTreeSet<NodeId>,
    force: bool,
    deadline: Instant,
) -> Result<(), RequestError> {
    check_quorum(context, &voters, force).await?;
    change(context, view, MembershipChange::SetVoters(voters), deadline).await
}

pub(super) async fn change(
    context: &StepContext,
    view: &MembershipView,
    change: MembershipChange,
    deadline: Instant,
) -> Result<(), RequestError> {
    let deadline = deadline.min(Instant::now() + CHANGE_MAX);
    context.members.change(view, change, deadline).await.map_err(|error| match error {
        ChangeError::NotLeader => unavailable("this node does not lead"),
        ChangeError::Busy(reason) => RequestError::Unavailable { reason },
        ChangeError::Unknown(reason) => RequestError::OutcomeUnknown { reason },
    })
}

/// A leader that is to be no voter hands over first; whoever asked then finds the next one.
pub(super) async fn hand_over_if_leader(
    context: &StepContext,
    node: NodeId,
    deadline: Instant,
) -> Result<(), RequestError> {
    if node != context.raft.node().node_id {
        return Ok(());
    }
    let successor = successor(context, node).await?;
    let deadline = deadline.min(Instant::now() + CHANGE_MAX);
    if context.members.hand_over_to(successor, deadline).await {
        return Err(unavailable("leadership was handed over"));
    }
    // The member may be there again in a moment: whoever asked tries again.
    Err(unavailable("no member took over leadership"))
}

/// The voter with the longest log besides `node` that answers: one that does not take over would
/// leave the cluster without a leader that takes writes until the next election.
pub(super) async fn successor(context: &StepContext, node: NodeId) -> Result<NodeId, RequestError> {
    let view = context.members.view();
    let mut candidates: Vec<NodeId> = view.voters().intersection(&view.alive).copied().collect();
    candidates.retain(|id| *id != node);
    candidates.sort_by_key(|id| std::cmp::Reverse(view.matched.get(id).copied()));
    for candidate in candidates {
        if is_alive(context, candidate).await {
            return Ok(candidate);
        }
    }
    Err(refused("no other voter is alive to lead; start or add one first".to_owned()))
}

pub(super) fn refused(reason: String) -> RequestError {
    RequestError::Refused { reason }
}

pub(super) fn unavailable(reason: &str) -> RequestError {
    RequestError::Unavailable { reason: reason.to_owned() }
}
