//! What each member says of itself, for whoever looks at the whole cluster through one node.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;

use super::handle::MembershipHandle;
use crate::rpc::peer::{Lane, PeerCallError, PeerConnection};
use crate::types::command_format::COMMAND_FORMAT_FIRST;
use crate::types::legacy::replies::with_release_number;
use crate::types::member_health::NodeHealth;
use crate::types::{Member, MemberRole, NodeId, NodeStatus, RateSample, RequestError};

/// A member, and what it says of itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeReport {
    /// The member.
    pub member: Member,
    /// What it says; none when it does not answer.
    pub status: Option<NodeStatus>,
    /// Its backups, certificates and cluster key; none also when its release does not report them.
    pub health: Option<NodeHealth>,
    /// How long ago the leader heard of it, when this node is the leader.
    pub unheard: Option<Duration>,
}

impl MembershipHandle {
    /// Asks every member for its status, all at once.
    pub async fn reports(&self) -> Vec<NodeReport> {
        let followers = self.context.members.followers();
        let unheard: BTreeMap<_, _> = followers.iter().map(|it| (it.node_id, it.unheard)).collect();
        let asked = self.members().into_iter().map(|member| async {
            let (status, health) = match self.peer(&member) {
                None => (Some(self.context.raft.status()), Some(self.own_health())),
                // A node that joins has no state to speak of yet.
                Some(_) if member.role == MemberRole::Joining => (None, None),
                Some(peer) => ask(&peer).await,
            };
            let status = status.map(with_release_number);
            NodeReport { unheard: unheard.get(&member.id).copied(), member, status, health }
        });
        join_all(asked).await
    }

    /// Returns this node's report of its backups, certificates and cluster key.
    pub fn own_health(&self) -> NodeHealth {
        self.health.node()
    }

    /// Asks another member what it did for clients in the last hour.
    ///
    /// # Errors
    /// `Invalid` when there is no such member, `Unavailable` when it does not answer.
    pub async fn rates_of(&self, node_id: NodeId) -> Result<Vec<RateSample>, RequestError> {
        let member = self.members().into_iter().find(|member| member.id == node_id);
        let peer = member.and_then(|member| self.peer(&member)).ok_or_else(|| {
            let reason = format!("there is no other member {node_id}; see 'chainfire member list'");
            RequestError::Invalid { reason }
        })?;
        peer.rates(peer.quick_limit()).await.map_err(|error: PeerCallError| {
            let reason = format!("member {node_id} does not answer: {error}");
            RequestError::Unavailable { reason }
        })
    }

    /// The connection to a member; none to this node.
    fn peer(&self, member: &Member) -> Option<PeerConnection> {
        let is_other = member.id != self.context.raft.node().node_id;
        is_other
            .then(|| self.context.members.connection(member.id, &member.peer_addr, Lane::Control))
    }
}

async fn ask(peer: &PeerConnection) -> (Option<NodeStatus>, Option<NodeHealth>) {
    match peer.status(peer.quick_limit()).await {
        // Older releases close the connection at a call that they do not know.
        Ok(status) if status.reads_format == COMMAND_FORMAT_FIRST => (Some(status), None),
        Ok(status) => match peer.health(peer.quick_limit()).await {
            Ok(health) => (Some(status), Some(health)),
            Err(_) => (None, None),
        },
        Err(_) => (None, None),
    }
}
