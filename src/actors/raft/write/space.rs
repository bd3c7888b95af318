//! Checks that there is space for a write, by the rule in `storage::budget`. The leader decides
//! before the command enters the log, so a rejected write is never applied.
//!
//! A write that adds data first waits, because a compaction may be in progress. A delete is
//! rejected only if its tombstones would fill the disk, which cannot happen to a state within its
//! limit.

use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver as _;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use super::Writes;
use crate::storage::budget::{self, Peer, is_near};
use crate::types::etcd_records::Alarm;
use crate::types::import::Step;
use crate::types::limits::DELETE_KEYS_AT_ONCE_MAX;
use crate::types::{
    KeyRange, LogOperation, NodeId, NodeRole, NodeStatus, Operation, RequestError, SpaceUse,
    TxnOperation, TxnRequest,
};

/// How often a node measures its space, and the leader queries the other members.
const MEASURE_INTERVAL: Duration = Duration::from_secs(1);
/// The shorter interval while a state that is near a limit is changing.
const MEASURE_INTERVAL_URGENT: Duration = Duration::from_millis(100);
/// How long after space has run out writes wait for more before they are rejected.
const WAIT_MAX: Duration = Duration::from_secs(3);
/// How often a waiting write checks again.
const WAIT_POLL: Duration = Duration::from_millis(20);

/// The leader's knowledge of the members' space limits.
#[derive(Debug, Default)]
pub(super) struct Limits(Mutex<KnownLimits>);

#[derive(Debug, Default)]
struct KnownLimits {
    strictest: Option<Peer>,
    /// The size at which history is compacted to free space, in addition to this member's capacity.
    history_limit: Option<u64>,
    /// When writes started being held up.
    full_since: Option<Instant>,
}

impl Writes {
    /// Measures this node's space, and queries the other members while it leads. Runs until
    /// consensus stops.
    pub async fn watch_space(self: Arc<Self>) {
        let (mut server, mut applied) = (self.engine.server().clone(), None);
        loop {
            drop(server.borrow_and_update());
            let state = self.engine.state();
            let is_counting =
                state.measure_space(self.history_limit()).await.unwrap_or_else(|error| {
                    tracing::debug!(%error, "cannot measure the free space");
                    false
                });
            let others =
                if self.engine.is_leader() { self.members.statuses().await } else { Vec::new() };
            self.note_limits(&others);
            let waits = self.shortage().is_some_and(|(_, since)| since.elapsed() < WAIT_MAX);
            let is_writing =
                std::mem::replace(&mut applied, self.engine.applied_log_id()) != applied;
            let mut all = others.iter().map(|status| status.space).chain([self.space()]);
            let is_near = all.any(|space| is_near(space.used_bytes, space.limit_bytes));
            let is_urgent = waits || is_counting || is_writing && is_near;
            tokio::select! {
                () = sleep(if is_urgent { MEASURE_INTERVAL_URGENT } else { MEASURE_INTERVAL }) => {}
                changed = server.changed() => if changed.is_err() { return },
            }
        }
    }

    fn note_limits(&self, others: &[NodeStatus]) {
        let peer = |status: &NodeStatus| {
            // A deposed leader may report itself as full at a limit that is not its capacity.
            let is_full = status.space.is_full && status.role != NodeRole::Leader;
            let space = SpaceUse { is_full, ..status.space };
            Peer { node_id: status.node_id, is_voter: status.role != NodeRole::Learner, space }
        };
        let peers: Vec<_> = others.iter().map(peer).collect();
        let strictest = budget::strictest(&peers, self.members.view().voters().len());
        let state = self.engine.state();
        // A leader that is short of space transfers leadership if there is another voter.
        let stays = self.engine.is_leader() && !peers.iter().any(|peer| peer.is_voter);
        let own = stays.then(|| state.space(0).budget.limit);
        let behind = peers.iter().filter(|_| state.was_snapshot_refused());
        let limits = strictest.iter().chain(behind).map(|peer| peer.space.limit_bytes);
        let history_limit = limits.chain(own).min();
        let mut known = self.limits.0.lock();
        (known.strictest, known.history_limit) = (strictest, history_limit);
    }

    /// Returns the size at which history is compacted to free space, in addition to this member's
    /// capacity.
    pub fn history_limit(&self) -> u64 {
        self.limits.0.lock().history_limit.unwrap_or(u64::MAX)
    }

    /// Returns this node's space usage. A leader reports itself as full whenever it rejects writes,
    /// and a follower when it reaches its capacity.
    pub fn space(&self) -> SpaceUse {
        let space = self.engine.state().space(0);
        let (used_bytes, is_full) = (space.used_bytes, space.used_bytes >= space.budget.capacity);
        let limit_bytes = if is_full { space.budget.capacity } else { space.budget.limit };
        let refusing = self.engine.is_leader().then(|| self.shortage()).flatten();
        refusing.map_or(SpaceUse { used_bytes, limit_bytes, is_full }, |((_, space), _)| space)
    }

    /// Waits until there is space for an operation, or rejects it. Runs on the leader.
    pub(super) async fn await_space(
        &self,
        operation: &LogOperation,
        deadline: Instant,
    ) -> Result<(), RequestError> {
        while let Some(((node_id, space), since)) = self.shortage().filter(|_| adds(operation)) {
            if since.elapsed() >= WAIT_MAX
                || self.engine.node_registry().etcd.has_alarm(Alarm::NoSpace)
            {
                // The rejection is final, so it must not come from a deposed leader.
                if !self.members.view().leads_a_quorum() {
                    let reason = "this node is low on disk space and reaches no quorum".to_owned();
                    return Err(RequestError::Unavailable { reason });
                }
                let SpaceUse { used_bytes, limit_bytes, .. } = space;
                return Err(RequestError::NoSpace { node_id, used_bytes, limit_bytes });
            }
            if Instant::now() + WAIT_POLL >= self.engine.leader_wait_deadline(deadline)
                || !self.engine.is_leader()
            {
                return Err(RequestError::Unavailable {
                    reason: format!("member {node_id} is low on disk space"),
                });
            }
            sleep(WAIT_POLL).await;
        }
        let Some(operation) = operation.base() else { return Ok(()) };
        self.check_tombstones(operation).await
    }

    /// Returns the member whose limit the leader's state has reached, and since when.
    fn shortage(&self) -> Option<((NodeId, SpaceUse), Instant)> {
        let own = self.engine.state().space(self.proposals.pending_bytes());
        let mut known = self.limits.0.lock();
        let (node_id, limit_bytes) = match known.strictest {
            Some(peer) if peer.space.limit_bytes < own.budget.limit => {
                (peer.node_id, peer.space.limit_bytes)
            }
            _ => (self.engine.node().node_id, own.budget.limit),
        };
        // An alarm raised by an operator acts as a limit of zero.
        let is_alarmed = self.engine.node_registry().etcd.has_alarm(Alarm::NoSpace);
        let limit_bytes = if is_alarmed { 0 } else { limit_bytes };
        let (used_bytes, is_full) = (own.used_bytes, own.used_bytes >= limit_bytes);
        known.full_since = is_full.then(|| known.full_since.unwrap_or_else(Instant::now));
        Some(((node_id, SpaceUse { used_bytes, limit_bytes, is_full }), known.full_since?))
    }

    /// Rejects a delete whose tombstones do not fit on this disk, because it could neither finish
    /// nor be undone.
    async fn check_tombstones(&self, operation: &Operation) -> Result<(), RequestError> {
        let mut ranges = Vec::new();
        match operation {
            Operation::DeleteRange(request) => ranges.push(request.range.clone()),
            Operation::Txn(request) => deleted_ranges(request, &mut ranges),
            _ => {}
        }
        if ranges.is_empty() {
            return Ok(());
        }
        let state = self.engine.state();
        let counted = Box::pin(state.count_deletable(ranges)).await;
        let Some((keys, all_fit)) = counted.map_err(|error| self.engine.unreadable(&error))? else {
            return Ok(());
        };
        let is_deleting = !state.staged_deletes().borrow().open.is_empty();
        if is_deleting && (keys > DELETE_KEYS_AT_ONCE_MAX || !all_fit) {
            let reason = "the disk has no space for a second large delete yet".to_owned();
            return Err(RequestError::Unavailable { reason });
        }
        if all_fit {
            return Ok(());
        }
        Err(RequestError::Refused {
            reason: format!(
                "node {} has disk space for the tombstones of only {keys} keys; delete smaller ranges \
                 and run 'chainfire compact' after each, or add disk space",
                self.engine.node().node_id
            ),
        })
    }
}

fn deleted_ranges(request: &TxnRequest, ranges: &mut Vec<KeyRange>) {
    for operation in request.success.iter().chain(&request.failure) {
        match operation {
            TxnOperation::DeleteRange(delete) => ranges.push(delete.range.clone()),
            TxnOperation::Txn(nested) => deleted_ranges(nested, ranges),
            TxnOperation::Put(_) | TxnOperation::Range(_) => {}
        }
    }
}

/// Returns whether an operation can permanently grow the state.
pub(super) fn adds(operation: &LogOperation) -> bool {
    match operation {
        LogOperation::Base(Operation::Put(_) | Operation::GrantLease(_)) => true,
        LogOperation::Base(Operation::Txn(request)) => txn_adds(request),
        LogOperation::Import(step) => *step != Step::Abandon,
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
    fn deletes_and_compactions_do_not_count_as_adding_data() {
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
            assert_eq!(adds(&operation.clone().into()), expected, "{operation:?}");
        }
    }
}
