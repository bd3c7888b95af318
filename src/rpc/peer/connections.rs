//! The connections to all peers.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use super::Lane;
use super::calls::PeerConnection;
use super::dialer::PeerDialer;
use super::lane_link::LaneLink;
use crate::types::NodeId;

/// The connections to all peers, at most one for each peer and lane. Clones share them.
#[derive(Clone)]
pub struct PeerConnections {
    shared: Arc<Shared>,
}

struct Shared {
    dialer: Arc<PeerDialer>,
    links: Mutex<HashMap<(NodeId, Lane), Arc<LaneLink>>>,
    /// The addresses that nodes have published.
    published: Mutex<Arc<BTreeMap<NodeId, String>>>,
}

impl PeerConnections {
    /// No connection yet.
    pub fn new(dialer: PeerDialer) -> Self {
        let links = Mutex::new(HashMap::new());
        let published = Mutex::default();
        Self { shared: Arc::new(Shared { dialer: Arc::new(dialer), links, published }) }
    }

    /// Sets the addresses that nodes have published. They take precedence over the addresses of
    /// callers.
    pub fn publish_addresses(&self, addresses: Arc<BTreeMap<NodeId, String>>) {
        *self.shared.published.lock() = addresses;
    }

    /// Returns the connection to a node at the caller's address, ignoring published addresses.
    pub fn peer_at(&self, target: NodeId, address: &str, lane: Lane) -> PeerConnection {
        let dialer = self.shared.dialer.clone();
        PeerConnection::new(Arc::new(LaneLink::new(dialer, target, address, lane)))
    }

    /// Returns the connection to `target` for `lane`, at the address that the node has published,
    /// or else at `address` (`HOST:PORT`). Connecting begins with the first call. When the peer's
    /// address has changed, a new connection replaces the old one, which closes after its last
    /// call.
    pub fn peer(&self, target: NodeId, address: &str, lane: Lane) -> PeerConnection {
        let published = self.shared.published.lock();
        let address = published.get(&target).map_or(address, String::as_str).to_owned();
        drop(published);
        let address = &*address;
        let mut links = self.shared.links.lock();
        let make = || Arc::new(LaneLink::new(self.shared.dialer.clone(), target, address, lane));
        let link = links.entry((target, lane)).or_insert_with(make);
        if *link.address != *address {
            *link = make();
        }
        PeerConnection::new(link.clone())
    }

    /// Returns the round trip to each peer, measured by the calls on its control lane.
    pub fn distances(&self) -> BTreeMap<NodeId, Duration> {
        let links = self.shared.links.lock();
        let control = links.iter().filter(|((_, lane), _)| *lane == Lane::Control);
        control
            .filter_map(|((peer, _), link)| Some((*peer, link.round_trip().distance()?)))
            .collect()
    }

    /// Forgets a node that has left. Its connections close after their last calls.
    pub fn forget(&self, target: NodeId) {
        let mut links = self.shared.links.lock();
        links.retain(|(node_id, _), _| *node_id != target);
    }
}
