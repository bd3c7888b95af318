//! Decides how a node with a new data directory gets its identity.

use std::net::SocketAddr;

use super::discovery::Discovery;
use super::error::StartError;
use super::joining;
use crate::config::{ConfigError, NodeConfig};
use crate::rpc::transport::ConnectOptions;
use crate::storage::Identity;
use crate::storage::StorageError;
use crate::storage::directory::check_ours;
use crate::storage::directory::is_made;

/// The source of the identity. A node whose data directory exists keeps the identity in it.
#[derive(Clone)]
pub(super) enum Origin {
    /// The node founds its cluster, alone or with others.
    InitialMember,
    /// The cluster assigned it; the state comes from a member.
    Given(Identity),
}

impl Origin {
    /// Asks the configured members to let the node join; without any, the node founds a cluster.
    ///
    /// # Errors
    /// [`StartError`]: no member lets it join, or the configuration does not say that it may found
    /// a cluster.
    pub(super) async fn find(
        config: &NodeConfig,
        introduction: &ConnectOptions,
        discovery: Option<&Discovery>,
        client_addr: SocketAddr,
        peer_addr: SocketAddr,
    ) -> Result<Self, StartError> {
        match joining::identity(config, introduction, discovery, client_addr, peer_addr).await? {
            Some(identity) => Ok(Self::Given(identity)),
            None => refuse_to_found_unasked(config).map(|()| Self::InitialMember),
        }
    }
}

/// Refuses to found a cluster when the node has the key of one and an empty directory, and no other
/// node is configured. Such a node has more likely lost its disk.
fn refuse_to_found_unasked(config: &NodeConfig) -> Result<(), StartError> {
    if config.learner && config.contacts().is_empty() && !is_made(&config.data_dir) {
        return Err(ConfigError::LearnerOfNothing.into());
    }
    if let Err(incomplete @ StorageError::Missing { .. }) = check_ours(&config.data_dir) {
        return Err(incomplete.into());
    }
    let was_given_keys = config.auth.cluster_key.is_some();
    if was_given_keys && config.initial_cluster.is_none() && !is_made(&config.data_dir) {
        return Err(StartError::NothingToFound {
            path: config.data_dir.display().to_string(),
            name: config.name.clone(),
        });
    }
    Ok(())
}
