//! The lines of etcd's log from which a launcher learns whether a member still belongs to its cluster.
//!
//! Bitnami's entry point starts a member, and waits for one of them. It deletes the data directory
//! of a member that does not belong, so each line needs the cluster's confirmation.

use crate::actors::ExitReason;
use crate::config::NodeConfig;
use crate::node::error::StartError;

/// Returns whether etcd's flags list other members.
pub(crate) fn has_peers(config: &NodeConfig) -> bool {
    let lists_others = config.initial_cluster.as_ref().is_some_and(|it| it.members().len() > 1);
    config.profile().logs_for_launchers && (lists_others || !config.join.is_empty())
}

/// Reports that the other members have accepted this one.
pub(crate) fn log_membership() {
    tracing::info!("established TCP streaming connection with remote peer");
}

/// Reports an exit after which the member must be added again.
pub(crate) fn log_exit(code: u8, ended: Result<&ExitReason, &StartError>) {
    if code == ExitReason::Removed.code() {
        tracing::error!("the member has been permanently removed from the cluster");
    } else if matches!(ended, Ok(ExitReason::NotRecognised(_)) | Err(StartError::NotRecognised(_)))
    {
        tracing::error!("ignored streaming request; ID mismatch");
    }
}
