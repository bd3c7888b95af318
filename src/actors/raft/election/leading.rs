//! The leader's side of elections: heartbeats and leadership transfers.
//!
//! openraft uses its heartbeat interval as the timeout of a heartbeat. That interval must therefore
//! be the longest supported round trip, which is too long for detecting a dead leader. This module
//! sends the heartbeats in between.
//!
//! openraft has at most one heartbeat in flight per peer, so if the round trip exceeds the
//! interval, heartbeats go out once per round trip. Each carries the time at which it was
//! requested, so that a response never confirms leadership beyond that time.

use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver as _;
use openraft::raft::VoteRequest;
use tokio::time::{Instant, MissedTickBehavior, interval, timeout_at};

use super::Election;
use crate::consensus::{log_id_to_openraft, vote_to_openraft};
use crate::types::{LogId, NodeId, Vote};

/// The pause before a transfer request is repeated to a member that has not taken over.
const TRANSFER_RETRY_PAUSE: Duration = Duration::from_secs(2);

/// A leadership transfer from this node.
#[derive(Clone, Copy)]
pub(super) struct Transfer {
    term: u64,
    to: NodeId,
    began: Instant,
}

impl Election {
    /// Sends heartbeats while this node leads. Runs until consensus stops.
    pub async fn send_heartbeats(self: Arc<Self>) {
        let mut ticks = interval(self.timings.heartbeat());
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            self.end_failed_transfer().await;
            if self.engine.is_leader() && self.engine.raft().trigger().heartbeat().await.is_err() {
                return;
            }
        }
    }

    /// Steps down if a leadership transfer has not led to an election.
    ///
    /// openraft cannot cancel a transfer: the leader refuses requests for the rest of its term. If
    /// no other member can be elected, that term would never end.
    async fn end_failed_transfer(&self) {
        let limit = self.timings.limit_max() * 2;
        let overdue = self.outgoing.lock().take_if(|transfer| transfer.began.elapsed() >= limit);
        let Some(Transfer { term, to, .. }) = overdue else { return };
        if self.engine.leading_vote().is_none_or(|vote| vote.term != term) {
            return;
        }
        tracing::warn!(successor = to, "the leadership transfer timed out; stepping down");
        // Only a higher vote makes openraft step down. This one counts in no election: the
        // successor must still request it, and its log is compared then.
        let vote = vote_to_openraft(&Vote { term: term + 1, node_id: to, committed: false });
        let end_of_term = log_id_to_openraft(&LogId { term, index: u64::MAX });
        let mut request = VoteRequest::new(vote, Some(end_of_term));
        request.leadership_transfer = true;
        // An error means that consensus has stopped, which the supervisor reports.
        let _ = self.engine.raft().vote(request).await;
    }

    /// Waits until this node knows of another leader.
    async fn another_leads(&self) {
        let (me, mut server) = (self.engine.node().node_id, self.engine.server().clone());
        while server.borrow_and_update().current_leader.is_none_or(|leader| leader == me) {
            if server.changed().await.is_err() {
                return;
            }
        }
    }

    /// Returns false if consensus has stopped.
    async fn request_transfer(&self, term: u64, to: NodeId) -> bool {
        {
            let mut outgoing = self.outgoing.lock();
            let earlier = outgoing.filter(|transfer| transfer.term == term);
            let began = earlier.map_or_else(Instant::now, |transfer| transfer.began);
            *outgoing = Some(Transfer { term, to, began });
        }
        self.engine.raft().trigger().transfer_leader(to).await.is_ok()
    }

    /// Asks `to` to take over, and waits until another node leads.
    pub async fn hand_over_to(&self, to: NodeId, deadline: Instant) -> bool {
        let term = self.engine.leading_vote().map(|vote| vote.term);
        // openraft sends the transfer request only once, and it may be lost.
        while Instant::now() < deadline {
            if let Some(vote) = self.engine.leading_vote() {
                // A node that was elected again keeps serving.
                if Some(vote.term) != term || !self.request_transfer(vote.term, to).await {
                    return false;
                }
            }
            let again = deadline.min(Instant::now() + TRANSFER_RETRY_PAUSE);
            if timeout_at(again, self.another_leads()).await.is_ok() {
                return true;
            }
        }
        false
    }
}
