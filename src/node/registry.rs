//! Keeps the addresses and incarnations of the peers in step with the replicated state.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use crate::rpc::peer::{Incarnations, PeerConnections};
use crate::runtime::{Tasks, blocking};
use crate::storage::repair::PeerBook;
use crate::storage::state::StateStore;
use crate::types::NodeId;

/// Updates `peers` and `incarnations` from the state for as long as it is open. Also writes the
/// addresses to a file, which the node uses when it cannot read the state.
pub(super) fn follow(
    tasks: &Tasks,
    state: &StateStore,
    peers: PeerConnections,
    incarnations: Incarnations,
    data_dir: PathBuf,
) {
    let (mut node_registry, mut addrs) = (state.node_registry(), state.peer_addrs());
    peers.publish_addresses(Arc::clone(&addrs.borrow_and_update()));
    addrs.mark_changed();
    incarnations.agree(&node_registry.borrow_and_update());
    tasks.run_loop("peer-addresses", async move {
        loop {
            tokio::select! {
                changed = node_registry.changed() => {
                    if changed.is_err() {
                        return;
                    }
                    incarnations.agree(&node_registry.borrow_and_update());
                }
                changed = addrs.changed() => {
                    if changed.is_err() {
                        return;
                    }
                    let known = Arc::clone(&addrs.borrow_and_update());
                    peers.publish_addresses(Arc::clone(&known));
                    write_down(data_dir.clone(), known).await;
                }
            }
        }
    });
}

/// Writes the file of addresses. A failure is only logged: the file is needed for repairs alone.
async fn write_down(data_dir: PathBuf, addrs: Arc<BTreeMap<NodeId, String>>) {
    if let Err(error) = blocking(move || PeerBook::write(&data_dir, &addrs)).await {
        tracing::warn!(%error, "cannot save the peer addresses");
    }
}
