//! `--force-new-cluster`: makes a stopped node the only member of its cluster.
//!
//! A membership entry is appended in a new term, and the whole log is applied. The former members
//! then count as removed, so their calls are refused from the first moment.

use std::io;

use openraft::storage::{RaftLogStorage as _, RaftLogStorageExt as _};

use super::salvage::replay;
use super::{LogStore, StateStore};
use crate::consensus::{entry_to_openraft, log_id_from_openraft, vote_to_openraft};
use crate::types::{LogEntry, LogEntryPayload, LogId, MembershipConfig, NodeId, PeerAddress, Vote};

/// Removes all other members. Does nothing if the log is empty. Raft must not be running.
///
/// # Errors
/// The log is behind the state, or an I/O operation fails.
pub async fn force(
    log: &LogStore,
    state: &StateStore,
    node_id: NodeId,
    address: PeerAddress,
) -> io::Result<()> {
    let mut log = log.clone();
    let Some(last) = log.get_log_state().await?.last_log_id else { return Ok(()) };
    let last = log_id_from_openraft(&last);
    if state.applied().borrow().log_id.is_some_and(|applied| applied.index > last.index) {
        return Err(io::Error::other(
            "the log is behind the state; start the node once without --force-new-cluster",
        ));
    }
    let term = log.last_vote().map_or(0, |vote| vote.term).max(last.term) + 1;
    log.save_vote(&vote_to_openraft(&Vote { term, node_id, committed: false })).await?;
    let alone =
        MembershipConfig { voter_sets: vec![[node_id].into()], nodes: [(node_id, address)].into() };
    let log_id = LogId { term, index: last.index + 1 };
    let entry = entry_to_openraft(LogEntry { log_id, payload: LogEntryPayload::Membership(alone) });
    log.blocking_append(entry).await.map_err(io::Error::other)?;
    replay(&log, state).await?;
    state.flush().await.map_err(io::Error::other)
}
