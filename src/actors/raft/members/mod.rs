//! The members: who they are, how they are, and changing who they are.

mod changes;
mod formats;
mod founding;
mod leader_health;
mod list;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;

pub(in crate::actors) use self::changes::{ChangeError, MembershipChange, MembershipView};
use super::election::Election;
use super::engine::{Engine, Leadership, NodeDescription};
use super::replication::{FollowerGauges, Replication};
use crate::rpc::peer::{Lane, Occupant, PeerConnection};
use crate::types::{NodeId, PeerAddress, StoreRegistry};

/// Consensus, for whoever looks at the members or changes them.
///
/// The handle is immutable and cheap to clone, and using it involves no mailbox.
#[derive(Clone)]
pub struct RaftMembers {
    engine: Arc<Engine>,
    election: Arc<Election>,
    replication: Arc<Replication>,
    /// The newest format of commands that this node reads.
    command_format: u8,
}

/// What a node knows of the members.
impl RaftMembers {
    pub(super) fn new(
        engine: Arc<Engine>,
        election: Arc<Election>,
        replication: Arc<Replication>,
        command_format: u8,
    ) -> Self {
        Self { engine, election, replication, command_format }
    }

    /// Who this node is.
    pub fn node(&self) -> &NodeDescription {
        self.engine.node()
    }

    /// What the cluster remembers of its nodes, as this node has applied it.
    pub fn node_registry(&self) -> Arc<StoreRegistry> {
        self.engine.node_registry()
    }

    /// The followers as the leader knows them; empty on a node that does not lead.
    pub fn followers(&self) -> Vec<FollowerGauges> {
        self.replication.followers()
    }

    /// The round trip to each other member that this node, while it leads, has heard from.
    pub fn distances(&self) -> BTreeMap<NodeId, Duration> {
        self.replication.distances()
    }

    /// The longest round trip that the configuration allows for.
    pub fn round_trip_max(&self) -> Duration {
        self.replication.round_trip_max()
    }
}

/// What the membership actor needs.
impl RaftMembers {
    /// Tells of each change of [`node_registry`](Self::node_registry).
    pub(in crate::actors) fn watch_node_registry(&self) -> watch::Receiver<Arc<StoreRegistry>> {
        self.engine.state().node_registry()
    }

    /// Asks `to` to take over leadership, and waits until another node leads.
    pub(crate) async fn hand_over_to(&self, to: NodeId, deadline: Instant) -> bool {
        self.election.hand_over_to(to, deadline).await
    }

    /// The newest format of commands that this node reads.
    pub(crate) fn reads_format(&self) -> u8 {
        self.command_format
    }

    /// Whether this node has had a sign of a leader lately.
    pub(in crate::actors) fn is_led(&self) -> bool {
        self.election.is_led()
    }

    /// How long no leader was heard. Of no meaning on the leader.
    pub(crate) fn unheard(&self) -> Duration {
        self.election.unheard()
    }

    /// What a node has published of itself: its name and peer address, and its client address.
    pub(in crate::actors) fn published(&self, node_id: NodeId) -> Option<(PeerAddress, String)> {
        self.engine.state().member(node_id)
    }

    /// The leader's id and peer address, when another node leads.
    pub(in crate::actors) fn leader_elsewhere(&self) -> Option<(NodeId, String)> {
        match self.engine.leadership() {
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
        self.engine.peers().peer(node_id, peer_addr, lane)
    }

    /// Returns who responds as `node_id` at this very address.
    pub(in crate::actors) async fn occupant(&self, node_id: NodeId, peer_addr: &str) -> Occupant {
        self.engine.peers().occupant(node_id, peer_addr).await
    }

    /// Closes the connections to a node that has left.
    pub(in crate::actors) fn forget_peer(&self, node_id: NodeId) {
        self.engine.peers().forget(node_id);
    }
}
