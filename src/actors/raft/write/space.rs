//! The space quota. The leader checks it before a command enters the log, so that a refused write
//! is never applied.
//!
//! While any member is full, a write that adds data is refused. What frees space, and what the
//! cluster needs to go on, is always accepted: deletes, compaction, membership, users, reads. Each
//! member measures its own space (`storage::state::shared::space`). The leader asks the others every
//! second, and checks its own at every write.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver as _;
use parking_lot::Mutex;
use tokio::time::sleep;

use super::Writes;
use crate::actors::raft::engine::Leadership;
use crate::rpc::peer::Lane;
use crate::types::{NodeId, Operation, RequestError, SpaceUse, TxnOperation, TxnRequest};

/// How often the leader asks the other members.
const ASK_EVERY: Duration = Duration::from_secs(1);
/// How long it waits for a response. A member that gives none does not count as full.
const ASK_MAX: Duration = Duration::from_millis(500);

/// What the leader knows of the other members.
#[derive(Debug, Default)]
pub(super) struct OtherMembers {
    /// Whether any of them is full.
    any_full: AtomicBool,
    /// One that is.
    fullest: Mutex<Option<(NodeId, SpaceUse)>>,
}

impl Writes {
    /// Asks the other members while this node leads. Ends with consensus.
    pub async fn watch_space(self: Arc<Self>) {
        let mut server = self.engine.server().clone();
        loop {
            drop(server.borrow_and_update());
            if let Err(error) = self.engine.state().measure_space().await {
                tracing::debug!(%error, "the room that is left cannot be measured");
            }
            let full = match self.engine.leadership() {
                Leadership::Local => self.fullest_of_others().await,
                Leadership::Remote { .. } | Leadership::Unknown => None,
            };
            let others = &self.others;
            let was_full = others.any_full.swap(full.is_some(), Ordering::Relaxed);
            if let (Some((node_id, space)), false) = (&full, was_full) {
                let (used_bytes, limit_bytes) = (space.used_bytes, space.limit_bytes);
                tracing::warn!(
                    node_id,
                    used_bytes,
                    limit_bytes,
                    "a member is full: writes are refused"
                );
            }
            *others.fullest.lock() = full;
            tokio::select! {
                () = sleep(ASK_EVERY) => {}
                changed = server.changed() => if changed.is_err() { return },
            }
        }
    }

    /// How much room this node has.
    pub fn space(&self) -> SpaceUse {
        let coming = self.proposals.pending_bytes();
        self.engine.state().space(coming)
    }

    /// Refuses an operation that adds while a member is full. For the leader.
    pub(super) fn refuse_without_space(&self, operation: &Operation) -> Result<(), RequestError> {
        let own = self.space();
        if !own.is_full && !self.others.any_full.load(Ordering::Relaxed) {
            return Ok(());
        }
        if !adds(operation) {
            return Ok(());
        }
        let known = self.others.fullest.lock();
        let (node_id, space) = match *known {
            Some(fullest) if !own.is_full => fullest,
            _ => (self.engine.node().node_id, own),
        };
        let SpaceUse { used_bytes, limit_bytes, .. } = space;
        Err(RequestError::NoSpace { node_id, used_bytes, limit_bytes })
    }

    /// The fullest of the other members that are full.
    async fn fullest_of_others(&self) -> Option<(NodeId, SpaceUse)> {
        let me = self.engine.node().node_id;
        let mut asked = tokio::task::JoinSet::new();
        for member in self.members.list().into_iter().filter(|member| member.id != me) {
            let peer = self.engine.peers().peer(member.id, &member.peer_addr, Lane::Control);
            asked.spawn(async move { (member.id, peer.status(ASK_MAX).await) });
        }
        let mut full = None;
        while let Some(Ok((node_id, response))) = asked.join_next().await {
            let Ok(status) = response else { continue };
            if status.space.is_full {
                full.get_or_insert((node_id, status.space));
            }
        }
        full
    }
}

/// Whether an operation can make the state larger for good.
fn adds(operation: &Operation) -> bool {
    match operation {
        Operation::Put(_) | Operation::GrantLease(_) => true,
        Operation::Txn(request) => txn_adds(request),
        _ => false,
    }
}

fn txn_adds(request: &TxnRequest) -> bool {
    request.success.iter().chain(&request.failure).any(|operation| match operation {
        TxnOperation::Put(_) => true,
        TxnOperation::Range(_) | TxnOperation::DeleteRange(_) => false,
        TxnOperation::Txn(nested) => txn_adds(nested),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{CompactRequest, DeleteRangeRequest, KeyRange, PutRequest};

    #[test]
    fn what_frees_room_does_not_add() {
        let delete = DeleteRangeRequest { range: KeyRange::all(), prev_kv: false };
        let deletes = TxnRequest {
            success: vec![TxnOperation::DeleteRange(delete.clone())],
            ..Default::default()
        };
        let puts = TxnRequest {
            failure: vec![TxnOperation::Txn(TxnRequest {
                success: vec![TxnOperation::Put(PutRequest::default())],
                ..Default::default()
            })],
            ..Default::default()
        };
        for (operation, expected) in [
            (Operation::Put(PutRequest::default()), true),
            (Operation::Txn(puts), true),
            (Operation::Txn(deletes), false),
            (Operation::DeleteRange(delete), false),
            (Operation::Compact(CompactRequest { revision: 1 }), false),
            (Operation::ContinueDelete { revision: 1, keys: 1 }, false),
        ] {
            assert_eq!(adds(&operation), expected, "{operation:?}");
        }
    }
}
