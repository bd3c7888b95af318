//! The way to the membership actor, and for requests about members.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::actor::MembershipMessage;
use super::changes;
use super::context::StepContext;
use super::vouching::Vouching;
use crate::actors::health::Health;
use crate::actors::mailbox::Mailbox;
use crate::actors::raft::{RaftHandle, RaftMembers};
use crate::actors::snapshot::SnapshotHandle;
use crate::rpc::peer::{Lane, PeerCallError};
use crate::runtime::Tasks;
use crate::types::{ClusterRequest, ClusterResponse, JoinStatus, Member, NodeId, RequestError};

/// Requests that may wait or be under way.
const WAITING_MAX: usize = 4_096;
/// How long a request looks for a leader.
const LEADER_WAIT_MAX: Duration = Duration::from_secs(5);
/// The pause before the leader is looked for again.
const LEADER_PAUSE: Duration = Duration::from_millis(50);

/// The way to the membership actor, and for requests about members.
#[derive(Clone)]
pub struct MembershipHandle {
    pub(in crate::actors) mailbox: Mailbox<MembershipMessage>,
    pub(in crate::actors) context: StepContext,
    /// Shared, because each call of a peer carries a copy of this handle.
    pub(super) health: Arc<Health>,
    vouching: Arc<Vouching>,
}

impl MembershipHandle {
    pub(in crate::actors) fn new(
        raft: RaftHandle,
        members: RaftMembers,
        snapshot: SnapshotHandle,
        tasks: Tasks,
        announced_joins_only: bool,
        health: Health,
    ) -> Self {
        let live = Arc::default();
        let context = StepContext { raft, members, snapshot, tasks, live, announced_joins_only };
        Self {
            mailbox: Mailbox::new(WAITING_MAX),
            context,
            health: Arc::new(health),
            vouching: Arc::default(),
        }
    }

    /// Asks about members or changes them, on any node: the leader does it.
    ///
    /// # Errors
    /// `Refused` when the cluster is not in a state to do it, `OutcomeUnknown` when a change may
    /// have been made.
    pub async fn execute(
        &self,
        request: ClusterRequest,
        deadline: Instant,
    ) -> Result<ClusterResponse, RequestError> {
        let give_up = deadline.min(Instant::now() + LEADER_WAIT_MAX);
        loop {
            let tried = match self.context.members.leader_elsewhere() {
                None => self.execute_here(request.clone(), deadline).await,
                Some((leader, peer_addr)) => {
                    let lane = self.context.members.connection(leader, &peer_addr, Lane::Control);
                    let left = deadline.saturating_duration_since(Instant::now());
                    lane.cluster(request.clone(), left).await.map_err(forward_error)
                }
            };
            match tried {
                Err(RequestError::Unavailable { .. }) if Instant::now() < give_up => {
                    sleep(LEADER_PAUSE).await;
                }
                outcome => return outcome,
            }
        }
    }

    /// [`execute`](Self::execute) on this node, which must lead: what a peer forwards.
    ///
    /// # Errors
    /// As there; `Unavailable` when this node does not lead.
    pub async fn execute_here(
        &self,
        request: ClusterRequest,
        deadline: Instant,
    ) -> Result<ClusterResponse, RequestError> {
        let message =
            |reply, slot| MembershipMessage::Request(Box::new(request), deadline, reply, slot);
        self.mailbox.ask("membership", message).await
    }

    /// Returns whether the calls of another node are taken: whether it is a member or joins.
    pub async fn admits(&self, node: NodeId) -> bool {
        self.vouching.admits(&self.context.members, node).await
    }

    /// Returns whether this node knows another one as a member, or as one that joins.
    pub fn knows(&self, node: NodeId) -> bool {
        self.context.members.knows(node).unwrap_or(false)
    }

    /// A peer says that this node may no longer be a member: it asks the cluster now.
    pub fn check_standing(&self) {
        // If the mailbox is full or closed, the node asks later by itself.
        let _ = self.mailbox.send(MembershipMessage::CheckStanding);
    }

    /// The members and the nodes that are joining, as this node knows them.
    pub fn members(&self) -> Vec<Member> {
        self.context.members.list()
    }

    /// Returns the peer addresses of a member or a joining node, the latest first.
    pub fn addresses_of(&self, node: NodeId) -> Vec<String> {
        self.context.members.addresses_of(node)
    }

    /// The joins as this node sees them; on the leader with how far they are.
    pub fn joins(&self) -> Vec<JoinStatus> {
        changes::joins(&self.context)
    }
}

fn forward_error(error: PeerCallError) -> RequestError {
    match error {
        PeerCallError::Request(error) => error,
        PeerCallError::Unreachable { reason } => {
            RequestError::Unavailable { reason: format!("the leader cannot be reached: {reason}") }
        }
        PeerCallError::Lost { reason } => RequestError::OutcomeUnknown {
            reason: format!("the connection to the leader was lost: {reason}"),
        },
        PeerCallError::Refused(refusal) => {
            RequestError::Unavailable { reason: refusal.to_string() }
        }
    }
}
