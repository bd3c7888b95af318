//! The check whether a node can serve.

use tokio::time::Instant;

use crate::actors::NodeHandles;
use crate::types::RequestError;

/// Checks that a linearizable read succeeds by `deadline`, that the node is a member, and that the
/// cluster has a user. Then the node serves signed requests.
pub(super) async fn check_ready(
    handles: &NodeHandles,
    deadline: Instant,
) -> Result<(), RequestError> {
    handles.raft.read_barrier(deadline).await?;
    let not_yet = |reason: &str| Err(RequestError::Unavailable { reason: reason.to_owned() });
    if !handles.raft.has_joined() {
        return not_yet("the node has not joined yet");
    }
    if !handles.auth.is_founded() {
        return not_yet("the cluster has no user yet");
    }
    // `upgrade finish` may follow as soon as the last restarted node is ready.
    let members = &handles.members;
    if members.node_registry().format_of(members.node().node_id) != members.reads_format() {
        return not_yet("the node has not registered its release yet");
    }
    Ok(())
}
