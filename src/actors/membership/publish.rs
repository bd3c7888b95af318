//! What a node publishes of itself: which data directory it runs on, and where it is reached.
//!
//! The membership in the log has each node's name and first peer address. Only the node itself
//! knows where *clients* reach it, and its peer address may change. So it writes both into the
//! replicated state whenever they differ from it. Before anything else it claims its identity for
//! this start of the data directory. The claim is refused to another directory under the same id,
//! and to a start that does not continue the last one.
//!
//! A node that moved while it was down is not found by its leader, and so hears none. It tells
//! every member that it knows where it is now, and the one that leads writes it down.

use std::time::Duration;

use tokio::time::Instant;

use super::context::{StepContext, propose_any};
use crate::rpc::peer::Lane;
use crate::types::{
    ClusterOperation, ClusterRequest, NodeRegistry, Operation, OperationError, PeerAddress,
    RequestError, StartClaim,
};

/// How long one other member, or the original of a copy, may take to answer.
const ASK_MAX: Duration = Duration::from_secs(2);

/// What a node registers of itself in the replicated state.
#[derive(Clone, Debug)]
pub struct Registration {
    /// Its name and where peers reach it.
    pub address: PeerAddress,
    /// Where clients reach it.
    pub client_addr: String,
    /// Where etcd's clients reach it, as a URL; empty = nowhere.
    pub etcd_url: String,
    /// The incarnation of its data directory.
    pub incarnation: u128,
    /// What this start of it claims.
    pub claim: StartClaim,
}

/// Why a node is not known as it should be.
#[derive(Debug, thiserror::Error)]
pub(in crate::actors) enum PublishError {
    /// It must not go on.
    #[error("{0}")]
    NotRecognised(String),
    /// Trying again may help.
    #[error("{0}")]
    NotYet(RequestError),
}

impl From<RequestError> for PublishError {
    fn from(error: RequestError) -> Self {
        match error {
            RequestError::Operation(
                error @ (OperationError::OtherIncarnation { .. }
                | OperationError::StaleStart { .. }),
            ) => Self::NotRecognised(error.to_string()),
            error => Self::NotYet(error),
        }
    }
}

/// Writes into the replicated state what is not there yet.
pub(super) async fn publish(
    context: &StepContext,
    own: &Registration,
    deadline: Instant,
) -> Result<(), PublishError> {
    let StepContext { raft, members, .. } = context;
    let Registration { address, client_addr, etcd_url, incarnation, claim } = own;
    let node_id = raft.node().node_id;
    let taken = || members.node_registry().claims.get(&node_id).copied();
    // Before anything else: until it is taken the node may not be trusted with more.
    if taken().is_none_or(|taken| taken.nonce != claim.nonce) {
        let claim = ClusterOperation::Claim { node_id, incarnation: *incarnation, claim: *claim };
        if let Err(error) = propose_any(raft, Operation::Cluster(claim), deadline).await {
            if !matches!(error, RequestError::Operation(_)) {
                announce(context, own).await?;
            }
            return Err(error.into());
        }
    }
    if let Err(error) = raft.read_barrier(deadline).await {
        announce(context, own).await?;
        return Err(error.into());
    }
    if members.node_registry().format_of(node_id) != members.reads_format() {
        let command_format = members.reads_format();
        let format = ClusterOperation::SetFormat { node_id, command_format };
        propose_any(raft, Operation::Cluster(format), deadline).await?;
    }
    if is_new_cluster(&members.node_registry(), members.reads_format()) {
        let format = ClusterOperation::UseFormat { command_format: members.reads_format() };
        propose_any(raft, Operation::Cluster(format), deadline).await?;
    }
    if members.node_registry().etcd_urls.get(&node_id).map_or("", |url| url) != etcd_url {
        let url = ClusterOperation::SetEtcdUrl { node_id, url: etcd_url.clone() };
        propose_any(raft, Operation::Cluster(url), deadline).await?;
    }
    if members.published(node_id).as_ref() == Some(&(address.clone(), client_addr.clone())) {
        return Ok(());
    }
    refuse_copy(context, own).await?;
    let (address, client_addr) = (address.clone(), client_addr.clone());
    let operation = Operation::RegisterMember { node_id, address, client_addr };
    propose_any(raft, operation, deadline).await?;
    Ok(())
}

/// Returns whether the cluster can switch to `format` without an administrator: every node that it
/// ever had reads that format and is on its first start, so there is no older release to go back to.
fn is_new_cluster(registry: &NodeRegistry, format: u8) -> bool {
    let is_new = |node| {
        registry.format_of(node) >= format
            && registry.claims.get(&node).is_none_or(|claim| claim.counter == 1)
    };
    registry.written_format() < format && (1..=registry.last_node_id).all(is_new)
}

/// Tells the members where this node is, when it moved and hears of no leader.
async fn announce(context: &StepContext, own: &Registration) -> Result<(), PublishError> {
    let StepContext { raft, members, .. } = context;
    let Registration { address, client_addr, .. } = own;
    let node_id = raft.node().node_id;
    let known = members.list();
    let moved =
        known.iter().any(|member| member.id == node_id && member.peer_addr != address.peer_addr);
    if !moved {
        return Ok(());
    }
    refuse_copy(context, own).await?;
    let request = ClusterRequest::Update {
        node: node_id.to_string(),
        peer_addr: Some(address.peer_addr.clone()),
        client_addr: Some(client_addr.clone()),
    };
    for member in known.into_iter().filter(|member| member.id != node_id) {
        let peer = members.connection(member.id, &member.peer_addr, Lane::Control);
        match peer.cluster(request.clone(), ASK_MAX).await {
            Ok(_) => return Ok(()),
            Err(error) => {
                tracing::debug!(member = member.id, %error, "a member was not told of the move")
            }
        }
    }
    Ok(())
}

/// Refuses to go on while a node of the same identity runs at the address known so far: one of the
/// two runs on a copy of the data directory.
async fn refuse_copy(context: &StepContext, own: &Registration) -> Result<(), PublishError> {
    let StepContext { raft, members, .. } = context;
    let address = &own.address;
    let node_id = raft.node().node_id;
    let known = members.list().into_iter().find(|member| member.id == node_id);
    let Some(known) = known.filter(|known| known.peer_addr != address.peer_addr) else {
        return Ok(());
    };
    match members.connection_at(node_id, &known.peer_addr).status(ASK_MAX).await {
        Ok(_) => Err(PublishError::NotRecognised(format!(
            "node {node_id} runs at {} already and this data directory is a copy; move it aside and \
             start with --join to make a new member, or stop the original first",
            known.peer_addr
        ))),
        Err(_) => Ok(()),
    }
}
