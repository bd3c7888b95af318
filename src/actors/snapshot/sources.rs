//! Chooses the source of a snapshot. Pure.

use crate::rpc::peer::{SnapshotName, SnapshotPart};

use crate::types::{NodeId, Vote};

/// A node that could send a snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Candidate {
    /// The node's ID.
    pub(super) node_id: NodeId,
    /// Its peer address, or `None` for this node, which is the leader.
    pub(super) peer_addr: Option<String>,
    /// Its open snapshots.
    pub(super) files: Vec<SnapshotName>,
}

/// Orders the candidates, best first. A node with a file that the target has partly received comes
/// first. The live followers in `others` come next, to spare the leader, and the leader comes last.
pub(super) fn order(
    others: Vec<Candidate>,
    leader: Candidate,
    parts: &[SnapshotPart],
    purged: Option<u64>,
) -> Vec<Candidate> {
    let mut ordered = others;
    ordered.push(leader);
    // The sort is stable, so ties keep their order.
    ordered.sort_by_key(|candidate| {
        let received = candidate.files.iter().filter(|file| reaches(file, purged));
        let received = received.filter_map(|file| received_of(file, parts)).max();
        std::cmp::Reverse(received.unwrap_or(0))
    });
    ordered
}

/// Returns whether the snapshot has entries of a later term than `vote`. The target would reject it
/// permanently, although only the request is out of date.
pub(super) fn is_newer_than(file: &SnapshotName, vote: &Vote) -> bool {
    file.last_log_id.is_some_and(|last| last.term > vote.term)
}

/// Returns whether the log continues the snapshot.
fn reaches(file: &SnapshotName, purged: Option<u64>) -> bool {
    file.last_log_id.is_some_and(|last| purged.is_none_or(|purged| last.index >= purged))
}

fn received_of(file: &SnapshotName, parts: &[SnapshotPart]) -> Option<u64> {
    let part = parts.iter().find(|part| part.digest == file.digest);
    part.map(|part| part.received_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::LogId;

    fn file(digest: u8, index: u64) -> SnapshotName {
        let last_log_id = Some(LogId { term: 1, index });
        SnapshotName { digest: [digest; 32], last_log_id, size_bytes: 100 }
    }

    fn node(node_id: NodeId, files: &[SnapshotName]) -> Candidate {
        let peer_addr = (node_id != 1).then(|| format!("h:{node_id}"));
        Candidate { node_id, peer_addr, files: files.to_vec() }
    }

    fn part(digest: u8, received_bytes: u64) -> SnapshotPart {
        SnapshotPart { digest: [digest; 32], received_bytes }
    }

    fn ids(candidates: &[Candidate]) -> Vec<NodeId> {
        candidates.iter().map(|candidate| candidate.node_id).collect()
    }

    #[test]
    fn followers_are_preferred_unless_only_the_leader_can_resume() {
        let others = vec![node(2, &[]), node(3, &[file(7, 50)])];
        let leader = node(1, &[file(8, 60)]);
        let order = |parts: &[SnapshotPart], purged| {
            ids(&super::order(others.clone(), leader.clone(), parts, purged))
        };
        assert_eq!(order(&[], None), [2, 3, 1]);
        assert_eq!(order(&[part(7, 10)], Some(50)), [3, 2, 1]);
        assert_eq!(order(&[part(8, 10)], None), [1, 2, 3]);
        assert_eq!(order(&[part(7, 10), part(8, 9)], None), [3, 1, 2]);
        assert_eq!(order(&[part(7, 10)], Some(51)), [2, 3, 1], "its file is of no use any more");
    }

    #[test]
    fn a_snapshot_of_a_later_term_is_not_sent_with_an_older_vote() {
        let led_by = |term| Vote { term, node_id: 1, committed: true };
        let file = SnapshotName { last_log_id: Some(LogId { term: 2, index: 50 }), ..file(1, 50) };
        assert!(is_newer_than(&file, &led_by(1)));
        assert!(!is_newer_than(&file, &led_by(2)));
        assert!(!is_newer_than(&file, &led_by(3)));
    }
}
