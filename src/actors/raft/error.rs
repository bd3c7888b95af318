//! The errors of starting consensus.

/// The reason why consensus did not start.
#[derive(Debug, thiserror::Error)]
pub enum ConsensusError {
    /// The timings contradict each other.
    #[error("the raft configuration is invalid: {0}")]
    Config(String),
    /// The storage is unreadable or inconsistent.
    #[error("consensus could not start: {0}")]
    Start(String),
    /// The node is no longer a member, so no peer will help it heal.
    #[error("{}", crate::actors::ExitReason::Removed)]
    Removed,
    /// The initial membership was rejected.
    #[error("the cluster could not be bootstrapped: {0}")]
    Initialize(String),
}
