//! Bootstraps the initial membership of a cluster.

use std::collections::{BTreeMap, BTreeSet};

use openraft::errors::{InitializeError, RaftError};

use super::RaftMembers;
use crate::actors::raft::error::ConsensusError;
use crate::types::{NodeId, PeerAddress};

impl RaftMembers {
    /// Returns whether this node has ever been part of a cluster.
    pub async fn is_initialized(&self) -> Result<bool, ConsensusError> {
        let initialized = self.engine.raft().is_initialized().await;
        initialized.map_err(|error| ConsensusError::Start(error.to_string()))
    }

    /// Returns the voters of the last membership in the log, committed or not. This works
    /// immediately after startup.
    pub async fn voters(&self) -> Result<BTreeSet<NodeId>, ConsensusError> {
        let voters = self.engine.raft().with_raft_state(|state| {
            state.membership_state.effective().membership().voter_ids().collect()
        });
        voters.await.map_err(|error| ConsensusError::Start(error.to_string()))
    }

    /// Bootstraps the cluster with these voters, on a node whose log is empty. Every initial member
    /// does so with the same list. It does nothing on a node that already has a log.
    pub async fn bootstrap(
        &self,
        members: BTreeMap<NodeId, PeerAddress>,
    ) -> Result<(), ConsensusError> {
        match self.engine.raft().initialize(members).await {
            Ok(()) | Err(RaftError::APIError(InitializeError::NotAllowed(_))) => Ok(()),
            Err(error) => Err(ConsensusError::Initialize(error.to_string())),
        }
    }
}
