//! Starts a node in stages. Each stage is a type that holds what exists by then, and has a method
//! that leads to the next stage:
//!
//! ```text
//!   Prepared ──open──> Opened ──run──> Running ──serve──> Instance
//!   identity known,    data directory  consensus and      clients and
//!   ports bound        locked, open    actors run         peers served
//! ```
//!
//! # Invariants
//! - Listeners are bound first, so that the node advertises real addresses, and are served last.
//! - A node whose data directory may be a copy checks for the original before it joins consensus.
//!
//! # On failure
//! The stage is dropped with everything that it holds, which closes the listeners and unlocks the
//! directory.

mod opened;
mod prepared;
mod running;

use futures_util::future::BoxFuture;

use super::error::StartError;
use super::heal;
use super::instance::{Instance, Lifetime, wait_until_free};
use crate::config::NodeConfig;
use crate::storage::{Identity, StorageError};
use crate::telemetry::NodeMetrics;
use prepared::Prepared;

/// The maximum number of repairs in one start. If the state is corrupt again right after a repair,
/// the machine itself is probably faulty.
const HEALS_MAX: u32 = 3;

impl Instance {
    /// Starts a node, after repairing its state if that is corrupt.
    pub(super) async fn start(
        config: &NodeConfig,
        metrics: &NodeMetrics,
    ) -> Result<Self, StartError> {
        for _ in 0..HEALS_MAX {
            match Self::start_once(config.clone(), None, metrics.clone()).await {
                Err(StartError::Storage(error)) if is_damaged_state(&error, config) => {
                    wait_until_free(config.data_dir.clone()).await;
                    Box::pin(heal::heal(config, metrics, &error)).await?;
                }
                outcome => return outcome,
            }
        }
        Self::start_once(config.clone(), None, metrics.clone()).await
    }

    /// Runs the stages once. `given` is the identity that a cluster has assigned, if any.
    ///
    /// An `async fn`, or one that is inlined, is compiled in each crate that awaits it. Here that
    /// would give every embedder a second copy of Raft and the servers.
    #[inline(never)]
    pub(super) fn start_once(
        config: NodeConfig,
        given: Option<Identity>,
        metrics: NodeMetrics,
    ) -> BoxFuture<'static, Result<Self, StartError>> {
        Box::pin(async {
            let (prepared, listeners) = Prepared::new(config, given, metrics).await?;
            let opened = prepared.open().await?;
            let running = opened.run().await?;
            running.serve(listeners).await
        })
    }
}

/// Returns whether an error means that the state in the configured directory is corrupt.
fn is_damaged_state(error: &StorageError, config: &NodeConfig) -> bool {
    // Errors contain the absolute path of the directory.
    let data_dir = std::fs::canonicalize(&config.data_dir);
    error.is_damaged_state(&data_dir.unwrap_or_else(|_| config.data_dir.clone()))
}
