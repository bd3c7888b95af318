//! Whether a write that adds data has space. The leader decides before the command enters the log, so
//! that a refused write is never applied.
//!
//! Each member measures its own space (`storage::budget`), and the leader asks the others. Writes stop
//! while a member is at its capacity, while the leader is short of space, or while too few voters have
//! space to form a majority. A minority whose disks other programs have filled falls behind instead.
//!
//! Writes wait at first, because compaction may make space. What frees space, and what the cluster
//! needs to go on, is always accepted: deletes, compaction, membership, users, reads.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use openraft::async_runtime::WatchReceiver as _;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use super::Writes;
use crate::storage::budget::is_critical;
use crate::types::{
    NodeId, NodeRole, NodeStatus, Operation, RequestError, SpaceUse, TxnOperation, TxnRequest,
};

/// How often space is measured, and the leader asks the other members.
const ASK_EVERY: Duration = Duration::from_secs(1);
/// The same while writes wait, or may soon.
const ASK_SOON: Duration = Duration::from_millis(100);
/// How long after the space ran out writes wait for more, before they are refused.
const WAIT_MAX: Duration = Duration::from_secs(3);
/// How often a write that waits looks again.
const WAIT_POLL: Duration = Duration::from_millis(20);

/// What keeps the leader from taking writes.
#[derive(Debug, Default)]
pub(super) struct Shortage {
    /// Whether there is any; it saves most writes the lock.
    is_known: AtomicBool,
    known: Mutex<Known>,
    /// Whether the followers that a majority needs are close to their limits.
    is_near: AtomicBool,
}

#[derive(Debug, Default)]
struct Known {
    /// Another member that stops writes.
    other: Option<(NodeId, SpaceUse)>,
    /// Since when writes are held up.
    since: Option<Instant>,
}

impl Writes {
    /// Measures this node's space, and asks the other members while it leads. Ends with consensus.
    pub async fn watch_space(self: Arc<Self>) {
        let (mut server, mut applied) = (self.engine.server().clone(), None);
        loop {
            drop(server.borrow_and_update());
            if let Err(error) = self.engine.state().measure_space().await {
                tracing::debug!(%error, "the room that is left cannot be measured");
            }
            let others =
                if self.engine.leads() { self.members.statuses().await } else { Vec::new() };
            let voters = self.members.view().voters().len();
            let other = stops_writes(&others, voters, self.space().used_bytes);
            let is_tight = |space: &SpaceUse| is_critical(space.used_bytes, space.limit_bytes);
            self.shortage.is_near.store(needed(&others, voters, is_tight).is_some(), Relaxed);
            let before = std::mem::replace(&mut self.shortage.known.lock().other, other);
            if let (Some((node_id, SpaceUse { used_bytes, limit_bytes, .. })), None) =
                (other, before)
            {
                tracing::warn!(
                    node_id,
                    used_bytes,
                    limit_bytes,
                    "a member is full: writes are refused"
                );
            }
            self.shortage.is_known.fetch_or(other.is_some(), Relaxed);
            let waits = self.shortage().is_some_and(|(_, since)| since.elapsed() < WAIT_MAX);
            let is_writing =
                std::mem::replace(&mut applied, self.engine.applied_log_id()) != applied;
            let mut all = others.iter().map(|status| status.space).chain([self.space()]);
            let is_near = is_writing && all.any(|space| space.used_bytes > space.limit_bytes / 2);
            tokio::select! {
                () = sleep(if waits || is_near { ASK_SOON } else { ASK_EVERY }) => {}
                changed = server.changed() => if changed.is_err() { return },
            }
        }
    }

    /// How much space this node has. A leader that is short of it refuses writes, and so is full.
    pub fn space(&self) -> SpaceUse {
        let space = self.engine.state().space(self.proposals.pending_bytes());
        let is_full = space.is_at_capacity || space.is_short && self.engine.leads();
        SpaceUse { is_full, ..space.report() }
    }

    /// Whether this leader will soon refuse writes because followers that it needs are short of space.
    pub fn followers_need_space(&self) -> bool {
        self.shortage.is_near.load(Relaxed)
    }

    /// Returns when an operation has space, or refuses it. For the leader.
    pub(super) async fn await_space(
        &self,
        operation: &Operation,
        deadline: Instant,
    ) -> Result<(), RequestError> {
        while let Some(((node_id, space), since)) = self.shortage().filter(|_| adds(operation)) {
            if since.elapsed() >= WAIT_MAX {
                // The refusal is final, so it must not come from a leader that was replaced.
                if !self.members.view().leads_a_quorum() {
                    let reason = "this node is short of space, and hears no quorum".to_owned();
                    return Err(RequestError::Unavailable { reason });
                }
                let SpaceUse { used_bytes, limit_bytes, .. } = space;
                return Err(RequestError::NoSpace { node_id, used_bytes, limit_bytes });
            }
            if Instant::now() + WAIT_POLL >= self.engine.give_up_at(deadline)
                || !self.engine.leads()
            {
                return Err(RequestError::Unavailable {
                    reason: format!("member {node_id} is short of space"),
                });
            }
            sleep(WAIT_POLL).await;
        }
        Ok(())
    }

    /// The member for which writes are held up, and since when.
    fn shortage(&self) -> Option<((NodeId, SpaceUse), Instant)> {
        let own = self.space();
        if !own.is_full && !self.shortage.is_known.load(Relaxed) {
            return None;
        }
        let mut known = self.shortage.known.lock();
        let member = own.is_full.then_some((self.engine.node().node_id, own)).or(known.other);
        known.since = member.map(|_| known.since.unwrap_or_else(Instant::now));
        self.shortage.is_known.store(member.is_some(), Relaxed);
        member.zip(known.since)
    }
}

/// Returns which of the other members stops writes, if one does. `voters` includes the leader,
/// which uses `used_bytes`.
fn stops_writes(
    others: &[NodeStatus],
    voters: usize,
    used_bytes: u64,
) -> Option<(NodeId, SpaceUse)> {
    let short = needed(others, voters, SpaceUse::is_short);
    let is_full = |status: &&NodeStatus| is_full_as_well(status.role, &status.space, used_bytes);
    let member = others.iter().find(is_full).or(short)?;
    Some((member.node_id, member.space))
}

/// Returns whether another member is full, and the leader's state of `used_bytes` confirms it.
///
/// A member whose disk hangs cannot remove compacted history or step down, so it would stay full.
fn is_full_as_well(role: NodeRole, space: &SpaceUse, used_bytes: u64) -> bool {
    space.is_full && role != NodeRole::Leader && used_bytes >= space.limit_bytes / 8 * 7
}

/// Returns a voter that `lacks` space, if the leader and those that do not are no majority.
fn needed(
    others: &[NodeStatus],
    voters: usize,
    lacks: impl Fn(&SpaceUse) -> bool,
) -> Option<&NodeStatus> {
    let voting = others.iter().filter(|status| status.role != NodeRole::Learner);
    let (short, able): (Vec<_>, Vec<_>) = voting.partition(|status| lacks(&status.space));
    short.first().copied().filter(|_| 2 * (able.len() + 1) <= voters)
}

/// Whether an operation can make the state larger for good.
fn adds(operation: &Operation) -> bool {
    match operation {
        Operation::Put(put) => !crate::types::import::is_abandon(put),
        Operation::GrantLease(_) => true,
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
    fn a_member_that_stays_full_after_the_leader_has_made_space_stops_no_write() {
        let full = SpaceUse { used_bytes: 8_100, limit_bytes: 8_000, is_full: true };
        assert!(is_full_as_well(NodeRole::Follower, &full, 7_600));
        assert!(is_full_as_well(NodeRole::Learner, &full, 9_000));
        assert!(!is_full_as_well(NodeRole::Follower, &full, 6_000));
        // A former leader calls itself full when other programs have filled its disk.
        assert!(!is_full_as_well(NodeRole::Leader, &SpaceUse { limit_bytes: 0, ..full }, 6_000));
    }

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
