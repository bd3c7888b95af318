//! What everybody in this folder works with, and how they write into the replicated state.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::live::LiveJoins;
use crate::actors::raft::{MembershipView, RaftHandle, RaftMembers};
use crate::actors::snapshot::SnapshotHandle;
use crate::runtime::Tasks;
use crate::types::{
    ClusterOperation, ClusterOperationResponse, NodeId, Operation, OperationResponse, RequestError,
};

/// A learner that lacks at most this many entries has caught up. Under load a healthy follower is
/// some hundred entries behind.
pub(super) const LAG_MAX: u64 = 1_000;
/// How long a change of the membership may take.
pub(super) const CHANGE_MAX: Duration = Duration::from_secs(10);
/// The pause after a failed try.
pub(super) const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// What joins and changes of the membership are done with.
#[derive(Clone)]
pub struct StepContext {
    pub(super) raft: RaftHandle,
    pub(super) members: RaftMembers,
    pub(super) snapshot: SnapshotHandle,
    /// The actor's tasks.
    pub(super) tasks: Tasks,
    /// How far the transfers to joining nodes are.
    pub(super) live: Arc<LiveJoins>,
    /// Whether nodes join only when they were announced.
    pub(super) announced_joins_only: bool,
}

/// Whether a node has nearly all of the leader's log.
pub(super) fn has_caught_up(view: &MembershipView, node: NodeId) -> bool {
    view.lag_of(node).is_some_and(|lag| lag <= LAG_MAX)
}

/// Writes a change of the node registry.
pub(super) async fn propose(
    context: &StepContext,
    operation: ClusterOperation,
    deadline: Instant,
) -> Result<ClusterOperationResponse, RequestError> {
    match context.raft.propose_internal(Operation::Cluster(operation), deadline).await? {
        OperationResponse::Cluster(response) => Ok(response),
        _ => Err(RequestError::OutcomeUnknown {
            reason: "the state machine answered something else".to_owned(),
        }),
    }
}
