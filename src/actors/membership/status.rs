//! Asks the other members whether this node still belongs to the cluster.

use std::time::Duration;

use super::context::MembershipContext;
use crate::rpc::peer::Lane;
use crate::types::{ClusterRequest, ClusterResponse, MembershipStatus};

/// The timeout for one member's response, and the interval between two checks.
pub(super) const STATUS_PAUSE: Duration = Duration::from_secs(2);

/// Queries each known member in turn. A member responds if it reaches the leader or knows of
/// the removal.
pub(super) async fn ask(context: &MembershipContext) -> Option<MembershipStatus> {
    let node_id = context.raft.node().node_id;
    for member in context.members.list().into_iter().filter(|member| member.id != node_id) {
        let peer = context.members.connection(member.id, &member.peer_addr, Lane::Control);
        let response =
            peer.cluster(ClusterRequest::MembershipStatus { node_id }, STATUS_PAUSE).await;
        if let Ok(ClusterResponse::MembershipStatus(membership_status)) = response {
            return Some(membership_status);
        }
    }
    None
}

/// Logs the likely causes when no known member responds. A removed node learns of its removal only
/// from a member that it knows.
pub(super) fn report_unanswered(context: &MembershipContext) {
    let node_id = context.raft.node().node_id;
    let others = context.members.list().into_iter().filter(|member| member.id != node_id);
    let others: Vec<_> = others.map(|it| format!("{} ({})", it.name, it.peer_addr)).collect();
    tracing::warn!(
        members = others.join(", "),
        "none of the members that this node knows has a leader: they are down or cut off, or this \
         node was removed and they have left since; run 'chainfire doctor' with the endpoints of \
         this node and of the cluster, and keep the data directory"
    );
}
