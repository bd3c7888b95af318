//! Changing the voters, and what must hold before they are changed.
//!
//! # What must stay true
//! - Each change is made on the membership on which it was decided, and refused when another was
//!   made meanwhile.
//! - No change leaves voters of whom no majority is alive, unless an operator forces it.

use std::collections::BTreeSet;

use futures_util::future::join_all;
use tokio::time::Instant;

use super::rules::{self, Change, Refusal, Roles};
use crate::actors::membership::context::{CHANGE_MAX, LAG_MAX, StepContext, has_caught_up};
use crate::actors::raft::{ChangeError, MembershipChange, MembershipView};
use crate::rpc::peer::Lane;
use crate::types::{NodeId, RequestError};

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

/// Checks a change against the roles of its members and the quorum that it leaves. Returns the
/// membership on which it was decided, and the voters afterwards.
pub(super) async fn check(
    context: &StepContext,
    change: Change,
    force: bool,
) -> Result<(MembershipView, BTreeSet<NodeId>), RequestError> {
    // Leadership may move during a joint change: the next leader completes it.
    let is_transfer = matches!(change, Change::Lead(_));
    let view = if is_transfer { context.members.view() } else { settled(context)? };
    let roles = roles(context, &view);
    let voters = rules::voters_after(change, &roles)?;
    for node in voters.difference(&roles.voters) {
        refuse_lagging(&view, *node)?;
    }
    if let Change::Lead(node) = change {
        if !is_alive(context, node).await {
            return Err(Refusal::CannotLead(node).into());
        }
        refuse_lagging(&view, node)?;
    } else if voters != roles.voters {
        check_quorum(context, &voters, force).await?;
    }
    Ok((view, voters))
}

pub(super) fn roles(context: &StepContext, view: &MembershipView) -> Roles {
    let registry = context.members.node_registry();
    Roles {
        voters: view.voters(),
        joining: registry.open_joins().map(|join| join.node_id).collect(),
        leaving: registry.leaving.keys().copied().collect(),
    }
}

impl From<Refusal> for RequestError {
    fn from(refusal: Refusal) -> Self {
        refused(refusal.to_string())
    }
}

fn refuse_lagging(view: &MembershipView, node: NodeId) -> Result<(), RequestError> {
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
    let roles = roles(context, &context.members.view());
    Ok(rules::check_quorum(voters, &roles, &alive, force)?)
}

/// Returns whether a member responds at this moment, and may vote.
async fn is_alive(context: &StepContext, node: NodeId) -> bool {
    if node == context.raft.node().node_id {
        return true;
    }
    let members = context.members.list();
    let Some(member) = members.iter().find(|member| member.id == node) else { return false };
    let peer = context.members.connection(member.id, &member.peer_addr, Lane::Control);
    peer.status(peer.quick_limit()).await.is_ok_and(|status| status.untrusted.is_empty())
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
    for candidate in context.members.view().successors(node) {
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
