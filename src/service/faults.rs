//! Decides, for every front end, which faults of this node end a stream.
//!
//! | fault | the stream ends |
//! |---|---|
//! | the node stops | always, at once |
//! | it has fallen behind | unless the stream reports no data from the store |
//! | it cannot reach a quorum | unless the client prefers to wait for one, and the cluster is not read-only |
//!
//! The only member of a cluster keeps its streams until it stops, because its clients have no other
//! node to move to.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep_until};

use super::backend::Backend;
use crate::actors::watch::StreamFault;

/// The minimum lifetime of a stream on a faulty node. Some clients reconnect without a backoff.
const STREAM_LIFE_MIN: Duration = Duration::from_millis(250);

/// Which faults end a stream. Each variant includes those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum EndsOn {
    /// The node stops.
    Stop,
    /// The cluster makes progress, but this node lags behind.
    Lag,
    /// This node cannot reach a quorum.
    AnyFault,
}

impl Backend {
    /// Waits for a fault that ends a stream, which was opened at `opened`.
    pub(super) async fn wait_for_fault(
        self: Arc<Self>,
        ends_on: EndsOn,
        opened: Instant,
    ) -> StreamFault {
        let mut faults = self.watches.faults();
        loop {
            let fault = *faults.borrow_and_update();
            let due = match fault {
                Some(StreamFault::Stopping) => return StreamFault::Stopping,
                Some(StreamFault::Behind) if ends_on != EndsOn::Stop => fault,
                Some(StreamFault::NoQuorum) if ends_on == EndsOn::AnyFault => fault,
                // On the way back, the other members now run etcd, so no quorum will return.
                Some(StreamFault::NoQuorum)
                    if ends_on == EndsOn::Lag
                        && self.raft.node_registry().borrow().etcd.is_read_only =>
                {
                    fault
                }
                _ => None,
            };
            if let Some(fault) = due.filter(|_| self.has_other_members()) {
                sleep_until(opened + STREAM_LIFE_MIN).await;
                return fault;
            }
            if faults.changed().await.is_err() {
                return StreamFault::Stopping;
            }
        }
    }

    fn has_other_members(&self) -> bool {
        let node_id = self.raft.node().node_id;
        self.members.members().iter().any(|member| member.id != node_id)
    }
}
