//! Re-encrypts secrets under the new master key during a rotation of the cluster key.
//!
//! The leader starts as soon as its own key file makes the new key current. By then every member
//! accepts that key. Secrets under a retired key are re-encrypted too. They come from an old
//! backup, or from a rotation whose restarts were skipped.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::keyring::Keyring;
use super::view::AccessWatch;
use crate::actors::raft::RaftHandle;
use crate::entropy;
use crate::types::Operation;

/// The timeout of one proposal.
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(5);
/// The interval at which this node checks whether it is the leader.
const PAUSE: Duration = Duration::from_secs(1);

/// Re-encrypts secrets for as long as the node runs. There is nothing to do without a former key.
pub(super) async fn run(keyring: Arc<Keyring>, raft: RaftHandle, mut access: AccessWatch) {
    // Operators wait for the log line in step 2, so an earlier rotation must not produce it.
    let mut is_done = !keyring.is_replacing();
    loop {
        let tables = Arc::clone(&access.borrow_and_update());
        let rest = keyring.resealed(&tables, &mut entropy::source());
        is_done &= rest.is_none();
        match rest {
            Some(operation) if raft.is_leader() => {
                let deadline = Instant::now() + PROPOSAL_TIMEOUT;
                if let Err(error) =
                    raft.propose_internal(Operation::Access(operation), deadline).await
                {
                    tracing::debug!(%error, "cannot reseal secrets yet; retrying");
                    sleep(PAUSE).await;
                }
            }
            // The leader re-encrypts them.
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
