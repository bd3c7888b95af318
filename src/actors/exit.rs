//! The reasons why a node stops, and their exit codes.

use std::process::ExitCode;

use tokio::sync::watch;

use crate::advice::Advice;
use crate::storage::StorageError;

/// The reason why a node stopped. Each has its own exit code, so that service managers and
/// operators can distinguish them.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ExitReason {
    /// A shutdown was requested.
    #[error("stopped on request")]
    Requested,
    /// The disk failed or returned wrong data. Acknowledged writes are safe in the logs of a
    /// quorum, but this node must not continue with the state in its memory.
    #[error("storage failed: {0}")]
    StorageFailed(String),
    /// Consensus stopped unexpectedly.
    #[error("consensus failed: {0}; restart the node, and report this if it recurs")]
    ConsensusFailed(String),
    /// An actor exceeded its restart budget. The supervisor's own tasks have a budget of 0.
    #[error("actor {actor} failed: {reason}; restart the node")]
    ActorFailed {
        /// The actor's name.
        actor: &'static str,
        /// The reason for its last failure.
        reason: String,
    },
    /// The node is no longer a member.
    #[error(
        "this node was removed from the cluster and no longer serves; to use the machine again, \
         check that the cluster is healthy, move the data directory aside and {}",
        Advice::StartJoining
    )]
    Removed,
    /// The cluster has registered another data directory under this node's ID.
    #[error("{0}")]
    NotRecognised(String),
    /// The node did not become a member.
    #[error("the join failed: {0}; the received data is discarded, restart the node to retry")]
    JoinFailed(String),
    /// The node's state is untrusted. After a restart, it heals from its peers.
    #[error("this node's state is untrusted: {0}; it repairs itself from its peers")]
    Distrusted(String),
    /// The node was given another cluster's key file.
    #[error(
        "the stored secrets were encrypted with another cluster key; start the node with the \
         --cluster-key file of the cluster that its data belongs to"
    )]
    OtherClusterKey,
}

/// Returns advice for the storage errors that have none of their own.
fn storage_advice(error: &StorageError) -> &'static str {
    match error {
        StorageError::Failed(first) => storage_advice(first),
        StorageError::Io { .. } | StorageError::Database { .. } | StorageError::Snapshot { .. } => {
            "; free space or replace the disk, then restart the node"
        }
        _ => "",
    }
}

impl ExitReason {
    pub(crate) fn of_storage(error: &StorageError) -> Self {
        Self::StorageFailed(format!("{error}{}", storage_advice(error)))
    }

    /// Returns the process's exit code: 0 (requested), 10 (storage), 11 (consensus), 12 (an actor),
    /// 13 (removed), 14 (not recognized), 15 (join failed), 16 (another cluster's key) or 18
    /// (untrusted state).
    pub fn code(&self) -> u8 {
        match self {
            Self::Requested => 0,
            Self::StorageFailed(_) => 10,
            Self::ConsensusFailed(_) => 11,
            Self::ActorFailed { .. } => 12,
            Self::Removed => 13,
            Self::NotRecognised(_) => 14,
            Self::JoinFailed(_) => 15,
            Self::OtherClusterKey => 16,
            Self::Distrusted(_) => 18,
        }
    }
}

impl From<&ExitReason> for ExitCode {
    fn from(reason: &ExitReason) -> Self {
        Self::from(reason.code())
    }
}

/// The channel on which any component reports that the node must stop. The first reason wins.
#[derive(Clone, Debug, Default)]
pub struct Exit(watch::Sender<Option<ExitReason>>);

impl Exit {
    /// Reports a reason.
    pub fn report(&self, reason: ExitReason) {
        self.0.send_if_modified(|first| {
            if first.is_some() {
                return false;
            }
            if reason != ExitReason::Requested {
                tracing::error!(%reason, "the node must stop");
            }
            *first = Some(reason);
            true
        });
    }

    /// Returns the reason, if there is one.
    pub fn reason(&self) -> Option<ExitReason> {
        self.0.borrow().clone()
    }

    /// Waits for the reason.
    pub async fn reported(&self) -> ExitReason {
        let mut reports = self.0.subscribe();
        let reason = reports.wait_for(Option::is_some).await.ok().and_then(|it| it.clone());
        reason.expect("this holds a sender")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_storage_failure_gives_its_advice_once() {
        let source = std::io::ErrorKind::StorageFull.into();
        let full = StorageError::DiskFull { path: "/data".into(), source };
        let broken =
            StorageError::io("sync", "/a; b".as_ref(), std::io::Error::from_raw_os_error(5));
        for error in [full, broken] {
            let text = ExitReason::of_storage(&error).to_string();
            assert_eq!(text.matches("free space").count(), 1, "{text}");
        }
    }

    #[test]
    fn an_actor_failure_does_not_claim_to_be_repeated() {
        let failed = ExitReason::ActorFailed { actor: "raft", reason: "panicked".into() };
        assert_eq!(failed.to_string(), "actor raft failed: panicked; restart the node");
    }
}
