//! The connections to all peers.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use super::Lane;
use super::calls::PeerConnection;
use super::dialer::{Occupant, PeerDialer};
use super::lane_link::LaneLink;
use crate::sync::Mutex;
use crate::types::NodeId;

/// The addresses at which each node may be, the latest first.
pub type AddressBook = BTreeMap<NodeId, Vec<String>>;

/// The connections to all peers, at most one for each peer and lane. Clones share them.
#[derive(Clone)]
pub struct PeerConnections {
    table: Arc<ConnectionTable>,
}

struct ConnectionTable {
    dialer: Arc<PeerDialer>,
    links: Mutex<HashMap<(NodeId, Lane), Arc<LaneLink>>>,
    book: Mutex<Arc<AddressBook>>,
}

impl PeerConnections {
    /// Creates an empty set of connections.
    pub fn new(dialer: PeerDialer) -> Self {
        let links = Mutex::new(HashMap::new());
        let book = Mutex::default();
        Self { table: Arc::new(ConnectionTable { dialer: Arc::new(dialer), links, book }) }
    }

    /// Sets the known addresses. They take precedence over the addresses of callers.
    pub fn set_addresses(&self, book: AddressBook) {
        *self.table.book.lock() = Arc::new(book);
    }

    /// Returns the known addresses of a node, the latest first.
    pub fn addresses_of(&self, node: NodeId) -> Vec<String> {
        self.table.book.lock().get(&node).cloned().unwrap_or_default()
    }

    /// Returns which process responds as `target` at `address`, regardless of the known addresses.
    pub async fn occupant(&self, target: NodeId, address: &str) -> Occupant {
        self.table.dialer.occupant(target, address).await
    }

    /// Returns the connection to `target` for `lane`, at one of its known addresses, or else at
    /// `address` (`HOST:PORT`). Connecting begins with the first call. When the peer's addresses
    /// have changed, a new connection replaces the old one, which closes after its last call.
    pub fn peer(&self, target: NodeId, address: &str, lane: Lane) -> PeerConnection {
        let book = Arc::clone(&self.table.book.lock());
        let known = book.get(&target);
        let make = || {
            let addresses = known.map_or_else(|| vec![address.to_owned()], Vec::clone);
            Arc::new(LaneLink::new(self.table.dialer.clone(), target, addresses, lane))
        };
        let mut links = self.table.links.lock();
        let link = links.entry((target, lane)).or_insert_with(make);
        if !known.map_or(link.addresses == [address], |known| link.addresses == *known) {
            *link = make();
        }
        PeerConnection::new(link.clone())
    }

    /// Returns the round trip to each peer, measured by the calls on its control lane.
    pub fn distances(&self) -> BTreeMap<NodeId, Duration> {
        let links = self.table.links.lock();
        let control = links.iter().filter(|((_, lane), _)| *lane == Lane::Control);
        control
            .filter_map(|((peer, _), link)| Some((*peer, link.round_trip().distance()?)))
            .collect()
    }

    /// Forgets a node that has left. Its connections close after their last calls.
    pub fn forget(&self, target: NodeId) {
        let mut links = self.table.links.lock();
        links.retain(|(node_id, _), _| *node_id != target);
    }
}
