//! Seals secrets under the new master key while the cluster's keys are replaced.
//!
//! The leader does it as soon as its own key file says that the new key is used. By then every member
//! accepts it. Secrets under a retired key are sealed again too: they come from an old backup, or from a
//! rotation whose restarts were skipped.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::keyring::Keyring;
use super::view::AccessWatch;
use crate::actors::raft::RaftHandle;
use crate::entropy;
use crate::types::Operation;

/// How long one proposal may take.
const PROPOSAL_MAX: Duration = Duration::from_secs(5);
/// The pause before this node looks again whether it leads.
const PAUSE: Duration = Duration::from_secs(1);

/// Runs for as long as the node does. Without a former key there is nothing to do.
pub(super) async fn run(keyring: Arc<Keyring>, raft: RaftHandle, mut access: AccessWatch) {
    // Operators wait for the log line in step 2, so an earlier rotation must not produce it.
    let mut is_done = !keyring.is_replacing();
    loop {
        let tables = Arc::clone(&access.borrow_and_update());
        let rest = keyring.resealed(&tables, &mut entropy::source());
        is_done &= rest.is_none();
        match rest {
            Some(operation) if raft.leads() => {
                let deadline = Instant::now() + PROPOSAL_MAX;
                if let Err(error) =
                    raft.propose_internal(Operation::Access(operation), deadline).await
                {
                    tracing::debug!(%error, "secrets were not sealed anew yet");
                    sleep(PAUSE).await;
                }
            }
            // Another node does it.
            Some(_) => sleep(PAUSE).await,
            None => {
                if !is_done && tables.revision > 0 {
                    tracing::info!("every secret is sealed under the new master key");
                    is_done = true;
                }
                if access.changed().await.is_err() {
                    return;
                }
            }
        }
    }
}
