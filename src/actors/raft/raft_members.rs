//! The members: who they are, how they are, and changing who they are.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;

use super::continuity::LogGap;
use super::core::{Core, Leadership, NodeDescription};
use super::error::ConsensusError;
use super::followers::FollowerGauges;
use super::membership::{ChangeError, MembershipChange, MembershipView};
use crate::clock::monotonic;
use crate::rpc::peer::{Lane, PeerConnection};
use crate::types::{LogId, Member, NodeId, NodeRegistry, PeerAddress, RequestError};

/// Consensus, for whoever looks at the members or changes them.
///
/// The handle is immutable and cheap to clone, and using it involves no mailbox.
#[derive(Clone)]
pub struct RaftMembers {
    pub(super) core: Arc<Core>,
}

/// What a node knows of the members.
impl RaftMembers {
    /// Who this node is.
    pub fn node(&self) -> &NodeDescription {
        &self.core.node
    }

    /// The membership's voters and learners with the addresses they published, and the nodes that
    /// are joining.
    pub fn list(&self) -> Vec<Member> {
        self.core.members()
    }

    /// What the cluster remembers of its nodes, as this node has applied it.
    pub fn node_registry(&self) -> Arc<NodeRegistry> {
        self.core.node_registry()
    }

    /// Whether another node is a member or joins, as far as this node has the log; none when this
    /// node cannot tell, because it is no member itself.
    pub fn knows(&self, node: NodeId) -> Option<bool> {
        self.core.knows(node)
    }

    /// The voters of the last membership in the log, committed or not. Known from the start on.
    ///
    /// # Errors
    /// When consensus has stopped.
    pub async fn voters(&self) -> Result<BTreeSet<NodeId>, ConsensusError> {
        self.core.voters().await
    }

    /// Refuses a format of commands that the cluster does not write yet.
    ///
    /// # Errors
    /// Says what to do.
    pub fn check_format(&self, needed: u8) -> Result<(), RequestError> {
        self.core.check_format(needed)
    }

    /// The followers as the leader knows them; empty on a node that does not lead.
    pub fn followers(&self) -> Vec<FollowerGauges> {
        self.core.followers()
    }

    /// The round trip to each other member that this node, while it leads, has heard from.
    pub fn distances(&self) -> BTreeMap<NodeId, Duration> {
        self.core.distances()
    }

    /// The longest round trip that the configuration allows for.
    pub fn round_trip_max(&self) -> Duration {
        self.core.round_trip_max()
    }

    /// The last entry after which all members that answered held the same state, and whether they
    /// lately did not and no majority held one state. Of meaning on the leader.
    pub fn compared(&self) -> (u64, bool) {
        self.core.compared.read()
    }
}

/// Founding a cluster.
impl RaftMembers {
    /// Whether this node has ever been part of a cluster.
    ///
    /// # Errors
    /// When consensus has stopped.
    pub async fn is_founded(&self) -> Result<bool, ConsensusError> {
        self.core.is_founded().await
    }

    /// Founds the cluster with these voters, on a node whose log is empty. Every initial member
    /// does it with the same list; on a node that already has a log it does nothing.
    ///
    /// # Errors
    /// When the membership is refused.
    pub async fn found(
        &self,
        members: BTreeMap<NodeId, PeerAddress>,
    ) -> Result<(), ConsensusError> {
        self.core.found(members).await
    }
}

/// What the membership actor needs.
impl RaftMembers {
    /// The membership now.
    pub(in crate::actors) fn view(&self) -> MembershipView {
        self.core.membership_view()
    }

    /// Tells of each change of [`node_registry`](Self::node_registry).
    pub(in crate::actors) fn watch_node_registry(&self) -> watch::Receiver<Arc<NodeRegistry>> {
        self.core.state.node_registry()
    }

    /// Changes the membership that `decided_on` shows, on the leader.
    pub(in crate::actors) async fn change(
        &self,
        decided_on: &MembershipView,
        change: MembershipChange,
        deadline: Instant,
    ) -> Result<(), ChangeError> {
        self.core.change_membership(decided_on, change, deadline).await
    }

    /// Confirms with a quorum that this node leads, and waits until it has applied what is
    /// committed.
    pub(in crate::actors) async fn confirm_leadership(
        &self,
        deadline: Instant,
    ) -> Result<(), RequestError> {
        self.core.read_index_local(deadline).await?;
        self.core.read_barrier(deadline).await
    }

    /// Asks `to` to take over leadership, and waits until another node leads.
    pub(in crate::actors) async fn hand_over_to(&self, to: NodeId, deadline: Instant) -> bool {
        self.core.hand_over_to(to, deadline).await
    }

    /// The newest format of commands that this node reads.
    pub(crate) fn reads_format(&self) -> u8 {
        self.core.command_format
    }

    /// Refuses a format of commands that some member does not read.
    pub(in crate::actors) fn check_is_read(&self, format: u8) -> Result<(), RequestError> {
        self.core.check_is_read(format)
    }

    /// Whether this node's log continues a state whose last entry is `held`.
    pub(in crate::actors) async fn continues(&self, held: LogId) -> Result<(), LogGap> {
        self.core.continues(held).await
    }

    /// How long no leader was heard. Of no meaning on the leader.
    pub(in crate::actors) fn unheard(&self) -> Duration {
        monotonic().saturating_duration_since(self.core.leader.heard_at())
    }

    /// What a node has published of itself: its name and peer address, and its client address.
    pub(in crate::actors) fn published(&self, node_id: NodeId) -> Option<(PeerAddress, String)> {
        self.core.state.member(node_id)
    }

    /// The leader's id and peer address, when another node leads.
    pub(in crate::actors) fn leader_elsewhere(&self) -> Option<(NodeId, String)> {
        match self.core.leadership() {
            Leadership::Remote { node_id, addr } => Some((node_id, addr)),
            Leadership::Local | Leadership::Unknown => None,
        }
    }

    /// A connection to any node, a member or not, where it has published that it is; else at
    /// `peer_addr`.
    pub(in crate::actors) fn connection(
        &self,
        node_id: NodeId,
        peer_addr: &str,
        lane: Lane,
    ) -> PeerConnection {
        self.core.peers.peer(node_id, peer_addr, lane)
    }

    /// A connection to a node at this very address, whatever it has published.
    pub(in crate::actors) fn connection_at(
        &self,
        node_id: NodeId,
        peer_addr: &str,
    ) -> PeerConnection {
        self.core.peers.peer_at(node_id, peer_addr, Lane::Control)
    }

    /// Closes the connections to a node that has left.
    pub(in crate::actors) fn forget_peer(&self, node_id: NodeId) {
        self.core.peers.forget(node_id);
    }
}
