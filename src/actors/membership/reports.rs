//! Collects the status of every member, so that one node can show the whole cluster.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;

use super::handle::MembershipHandle;
use crate::clock;
use crate::rpc::peer::{Lane, PeerCallError, PeerConnection};
use crate::types::load::{
    LoadDetails, LoadRequest, MemberLoad, MemberReport, NoLoad, NodeLoad, NodeLoadReport,
};
use crate::types::member_health::NodeHealth;
use crate::types::observations::NodeDetails;
use crate::types::{Member, MemberRole, NodeError, NodeId, NodeStatus, RateSample};

/// The extra time for a call about load, which matters most when a member is overloaded.
const OVERLOADED_DELAY: Duration = Duration::from_millis(500);

/// The extra time for the details of a leader, which may have to probe a changed address.
const PROBE_DELAY: Duration = Duration::from_secs(3);

/// A member and the status that it reports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeReport {
    /// The member.
    pub member: Member,
    /// Its status, or `None` if it does not respond.
    pub status: Option<NodeStatus>,
    /// The health of its backups, certificates and cluster key. `None` if it does not respond.
    pub health: Option<NodeHealth>,
    /// The time since the leader last heard from it. Set only if this node is the leader.
    pub unheard: Option<Duration>,
}

impl MembershipHandle {
    /// Requests the status of every member concurrently.
    pub async fn reports(&self) -> Vec<NodeReport> {
        let followers = self.context.members.followers();
        let unheard: BTreeMap<_, _> = followers.iter().map(|it| (it.node_id, it.unheard)).collect();
        let requests = self.members().into_iter().map(|member| async {
            let (status, health) = match self.peer(&member) {
                None => (Some(self.context.raft.status()), Some(self.own_health())),
                // A joining node has no meaningful state yet.
                Some(_) if member.role == MemberRole::Joining => (None, None),
                Some(peer) => fetch_report(&peer).await,
            };
            NodeReport { unheard: unheard.get(&member.id).copied(), member, status, health }
        });
        join_all(requests).await
    }

    /// Returns the status of a member, or `None` if it does not respond.
    pub(crate) async fn status_of(&self, node_id: NodeId) -> Option<NodeStatus> {
        let member = self.members().into_iter().find(|member| member.id == node_id)?;
        match self.peer(&member) {
            Some(peer) => peer.status(peer.quick_limit()).await.ok(),
            None => Some(self.context.raft.status()),
        }
    }

    /// Fetches the details of the member with this status. Returns `None` for this node.
    pub(crate) async fn details_of_peer(&self, status: &NodeStatus) -> Option<NodeDetails> {
        let Some(member) = self.members().into_iter().find(|it| it.id == status.node_id) else {
            return Some(NodeDetails::default());
        };
        let peer = self.peer(&member)?;
        let fetched = peer.details(peer.quick_limit() + PROBE_DELAY).await;
        Some(fetched.unwrap_or_else(|error| NodeDetails {
            failure: Some(error.to_string()),
            ..NodeDetails::default()
        }))
    }

    /// Asks every other member for its clock. Each item is how far one is ahead of this node's, in
    /// milliseconds, or `None` if that member does not respond.
    pub(crate) fn clock_offsets(&self) -> FuturesUnordered<impl Future<Output = Option<i64>>> {
        let members = self.members().into_iter().filter(|it| it.role != MemberRole::Joining);
        members.filter_map(|member| self.peer(&member)).map(fetch_clock_offset).collect()
    }

    /// Returns this node's report of its backups, certificates and cluster key.
    pub fn own_health(&self) -> NodeHealth {
        self.health.node()
    }

    /// Fetches another member's client request rates for the last hour.
    ///
    /// # Errors
    /// Returns `Invalid` if there is no such member, and `Unavailable` if it does not respond.
    pub async fn rates_of(&self, node_id: NodeId) -> Result<Vec<RateSample>, NodeError> {
        let member = self.members().into_iter().find(|member| member.id == node_id);
        let peer = member.and_then(|member| self.peer(&member)).ok_or_else(|| {
            let reason = format!("there is no other member {node_id}; see 'chainfire member list'");
            NodeError::Invalid { reason }
        })?;
        peer.rates(peer.quick_limit()).await.map_err(|error: PeerCallError| {
            let reason = format!("member {node_id} does not respond: {error}");
            NodeError::unavailable(reason)
        })
    }

    /// Has every other member execute a request, concurrently. `own` is this node's response.
    pub(crate) async fn load_of_each(
        &self,
        request: &LoadRequest,
        own: NodeLoadReport,
    ) -> Vec<MemberReport> {
        let own = &own;
        let requests = self.members().into_iter().map(|member| async move {
            let fetched = match self.peer(&member) {
                None => Ok((own.load.clone(), Some(own.details.clone()))),
                Some(peer) => fetch_load(&peer, request).await.map_err(no_load),
            };
            let (load, details) = match fetched {
                Ok((load, details)) => (Ok(load), details),
                Err(reason) => (Err(reason), None),
            };
            MemberReport { member: MemberLoad { id: member.id, name: member.name, load }, details }
        });
        join_all(requests).await
    }

    /// Returns the connection to a member, or `None` for this node.
    fn peer(&self, member: &Member) -> Option<PeerConnection> {
        let is_other = member.id != self.context.raft.node().node_id;
        is_other
            .then(|| self.context.members.connection(member.id, &member.peer_addr, Lane::Control))
    }
}

async fn fetch_load(
    peer: &PeerConnection,
    request: &LoadRequest,
) -> Result<(NodeLoad, Option<LoadDetails>), PeerCallError> {
    let report = peer.load_report(request.clone(), peer.quick_limit() + OVERLOADED_DELAY).await?;
    Ok((report.load, Some(report.details)))
}

fn no_load(error: PeerCallError) -> NoLoad {
    if error.is_response() { NoLoad::Refused(error.to_string()) } else { NoLoad::Unreachable }
}

async fn fetch_clock_offset(peer: PeerConnection) -> Option<i64> {
    let status = peer.status(peer.quick_limit()).await.ok()?;
    status.clock_ms.checked_signed_diff(clock::wall_ms())
}

async fn fetch_report(peer: &PeerConnection) -> (Option<NodeStatus>, Option<NodeHealth>) {
    match peer.status(peer.quick_limit()).await {
        Ok(status) => match peer.health(peer.quick_limit()).await {
            Ok(health) => (Some(status), Some(health)),
            Err(_) => (None, None),
        },
        Err(_) => (None, None),
    }
}
