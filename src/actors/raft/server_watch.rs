//! A subscription to openraft's vote, role, leader and membership.
//!
//! openraft also announces every message from the leader on that channel, as a new time of the last
//! contact. That is ignored here, because each subscriber would repeat its work for every write.

use std::ops::Deref;

use openraft::alias::WatchReceiverOf;
use openraft::async_runtime::WatchReceiver as _;

use crate::consensus::TypeConfig;

/// openraft's slowly changing metrics.
pub(super) type ServerMetrics = openraft::metrics::RaftServerMetrics<TypeConfig>;

/// Consensus has stopped.
pub(super) struct Stopped;

/// A subscription to [`ServerMetrics`].
#[derive(Clone)]
pub(super) struct ServerWatch {
    receiver: WatchReceiverOf<TypeConfig, ServerMetrics>,
    seen: ServerMetrics,
}

impl ServerWatch {
    pub(super) fn new(receiver: WatchReceiverOf<TypeConfig, ServerMetrics>) -> Self {
        let seen = receiver.borrow_watched().clone();
        Self { receiver, seen }
    }

    /// Returns the current metrics. Holding the borrow blocks openraft's core task.
    pub(super) fn borrow_watched(&self) -> impl Deref<Target = ServerMetrics> {
        self.receiver.borrow_watched()
    }

    /// Returns the current metrics, and marks them as seen.
    pub(super) fn update(&mut self) -> &ServerMetrics {
        self.seen = self.receiver.borrow_and_update().clone();
        &self.seen
    }

    /// Waits until the metrics differ from those last seen, and marks them as seen.
    pub(super) async fn changed(&mut self) -> Result<(), Stopped> {
        loop {
            self.receiver.changed().await.map_err(|_| Stopped)?;
            let current = self.receiver.borrow_and_update();
            self.seen.last_leader_contact = current.last_leader_contact;
            if self.seen != *current {
                self.seen = current.clone();
                return Ok(());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;
    use openraft::async_runtime::watch::WatchSender as _;
    use openraft::type_config::TypeConfigExt as _;

    use super::*;

    #[tokio::test]
    async fn a_message_from_the_same_leader_is_no_change() {
        let following = |leader, last_leader_contact| ServerMetrics {
            id: 1,
            vote: crate::consensus::RaftVote::new_committed(leader, leader),
            state: openraft::ServerState::Follower,
            current_leader: Some(leader),
            last_leader_contact,
            membership_config: Default::default(),
            committed_membership_config: Default::default(),
        };
        let (sender, receiver) = TypeConfig::watch_channel(following(2, None));
        let mut watch = ServerWatch::new(receiver);
        for (leader, is_change) in [(2, false), (3, true), (3, false)] {
            assert!(sender.send(following(leader, Some(TypeConfig::now().into()))).is_ok());
            assert_eq!(watch.changed().now_or_never().is_some(), is_change);
        }
        drop(sender);
        assert!(watch.changed().await.is_err());
    }
}
