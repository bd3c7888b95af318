//! Why consensus did not start.

/// Why consensus did not start.
#[derive(Debug, thiserror::Error)]
pub enum ConsensusError {
    /// The timings contradict each other.
    #[error("the raft configuration is invalid: {0}")]
    Config(String),
    /// The storage could not be read, or what it holds makes no sense.
    #[error("consensus could not start: {0}")]
    Start(String),
    /// The node is no member any more, so nobody helps it to repair its state.
    #[error("{}", crate::actors::ExitReason::Removed)]
    Removed,
    /// The first membership was refused.
    #[error("the cluster could not be initialised: {0}")]
    Initialize(String),
}
