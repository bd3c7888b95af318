//! When a stream leaves this node. Every front end asks here.
//!
//! | trouble | the stream ends |
//! |---|---|
//! | the node stops | always, at once |
//! | it has fallen behind | unless the stream reports nothing of the store |
//! | it reaches no quorum | unless the client would rather wait for one |
//!
//! The only member of a cluster keeps its streams until it stops: they have nowhere to go.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep_until};

use super::backend::Backend;
use crate::actors::watch::Trouble;

/// How long a new stream lasts on a node in trouble. Some clients reconnect without a pause.
const STREAM_LIFE_MIN: Duration = Duration::from_millis(250);

/// Which trouble ends a stream. Each includes those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum EndsOn {
    /// The node stops.
    Stop,
    /// The cluster goes on, and this node does not keep up.
    Lag,
    /// This node reaches no quorum.
    AnyTrouble,
}

impl Backend {
    /// Returns when a stream that was `opened` then has to end.
    pub(super) async fn trouble(self: Arc<Self>, ends_on: EndsOn, opened: Instant) -> Trouble {
        let mut troubles = self.watches.troubles();
        loop {
            let trouble = *troubles.borrow_and_update();
            let due = match trouble {
                Some(Trouble::Stopping) => return Trouble::Stopping,
                Some(Trouble::Behind) if ends_on != EndsOn::Stop => trouble,
                Some(Trouble::NoQuorum) if ends_on == EndsOn::AnyTrouble => trouble,
                _ => None,
            };
            if let Some(trouble) = due.filter(|_| self.has_other_members()) {
                sleep_until(opened + STREAM_LIFE_MIN).await;
                return trouble;
            }
            if troubles.changed().await.is_err() {
                return Trouble::Stopping;
            }
        }
    }

    fn has_other_members(&self) -> bool {
        let node_id = self.raft.node().node_id;
        self.members.members().iter().any(|member| member.id != node_id)
    }
}
