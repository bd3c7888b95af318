//! The first user of a new cluster.
//!
//! The leader proposes it until it is there. The command does nothing when there is any user
//! already, so no second one appears when the leader changes or proposes twice.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::keyring::Keyring;
use super::view::AccessWatch;
use crate::actors::raft::RaftHandle;
use crate::entropy;
use crate::rpc::peer::ForwardedWrite;
use crate::types::{AccessOperation, Operation};

/// How long one proposal may take.
const PROPOSAL_MAX: Duration = Duration::from_secs(5);
/// The pause before this node looks again whether it leads.
const PAUSE: Duration = Duration::from_millis(50);

/// Ends when the cluster has a user.
pub(super) async fn run(keyring: Arc<Keyring>, raft: RaftHandle, access: AccessWatch) {
    while !access.borrow().is_bootstrapped() {
        if raft.leads() {
            let key = keyring.root_key(&mut entropy::source());
            let write = ForwardedWrite::of_cluster(Operation::Access(AccessOperation::Bootstrap(
                key.into(),
            )));
            match raft.propose(&write, Instant::now() + PROPOSAL_MAX).await {
                Ok(_) => tracing::info!("created the root user"),
                Err(error) => tracing::debug!(%error, "the first user is not there yet"),
            }
        }
        sleep(PAUSE).await;
    }
}
