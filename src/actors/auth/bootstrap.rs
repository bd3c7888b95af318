//! Creates the first user of a new cluster. Also creates an access key for root after a restore
//! with a new cluster key.
//!
//! The leader repeats the proposal until the user exists. The command does nothing if any user
//! exists, so a leader change or a duplicate proposal cannot create a second one.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::keyring::Keyring;
use super::view::AccessWatch;
use crate::actors::raft::RaftHandle;
use crate::types::access::{KEYS_PER_USER_MAX, ROOT};
use crate::types::{AccessOperation, AccessTables, ClusterId, NodeError, Operation};
use crate::{clock, entropy};

/// The timeout of one proposal.
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(5);
/// The interval at which this node checks whether it is the leader.
const PAUSE: Duration = Duration::from_millis(50);

/// Runs until there is nothing left to propose.
pub(super) async fn run(keyring: Arc<Keyring>, raft: RaftHandle, access: AccessWatch) {
    let next = || next_step(&keyring, &access.borrow(), raft.node().cluster_id);
    while let Some((step, done)) = next() {
        if raft.is_leader() {
            let deadline = Instant::now() + PROPOSAL_TIMEOUT;
            match raft.propose_internal(Operation::Access(step), deadline).await {
                Ok(_) => tracing::info!("{done}"),
                Err(NodeError::Operation(error)) => {
                    tracing::warn!(%error, "cannot create an access key for root");
                    sleep(PROPOSAL_TIMEOUT).await;
                }
                Err(error) => tracing::debug!(%error, "root has no access key yet"),
            }
        }
        sleep(PAUSE).await;
    }
}

/// Returns the next change, and its log message.
fn next_step(
    keyring: &Keyring,
    tables: &AccessTables,
    cluster: ClusterId,
) -> Option<(AccessOperation, &'static str)> {
    let key = || keyring.root_key(&mut entropy::source()).into();
    if !tables.is_bootstrapped() {
        return Some((AccessOperation::Bootstrap(key()), "created the root user"));
    }
    if !(keyring.decrypts_no_key(tables)
        && keyring.may_replace_key(tables, cluster)
        && tables.users.contains_key(ROOT))
    {
        return None;
    }
    let permanent = || tables.keys_of(ROOT).filter(|key| !key.limits.is_temporary);
    Some(match permanent().min_by_key(|key| key.active) {
        Some(old) if permanent().count() >= KEYS_PER_USER_MAX => (
            AccessOperation::RemoveKey { id: old.id.clone() },
            "removed an unusable access key of root",
        ),
        _ => (
            AccessOperation::CreateKey { key: key(), now_seconds: clock::wall().as_secs() },
            "created an access key for root; those in the backup do not work with the new cluster key",
        ),
    })
}
