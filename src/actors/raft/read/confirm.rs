//! Confirms that this node still leads, for linearizable reads.
//!
//! The leader of a term asks voters how they voted last, **after** the read arrived. When a quorum
//! has not voted in a later term, nobody led a later term when the read arrived: that leader would
//! have had the votes of another quorum, and two quorums have a member in common. So this node
//! knows of everything that was committed until then.
//!
//! openraft confirms the same with heartbeats to every member. Those pass through its core at both
//! ends and wait there for appends, while a vote is read from memory. They remain for the rare case
//! that the votes do not decide: a node that must not vote does not say how it voted, but still
//! answers heartbeats.
//!
//! # What must stay true
//! - A node says that it voted for a candidate as soon as that candidate can know.
//! - The members are those of the last entry about them in this node's log, committed or not.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use openraft::errors::{LinearizableReadError, RaftError};
use openraft::{RaftState, ReadPolicy};
use tokio::time::sleep;

use super::Reads;
use crate::consensus::{TypeConfig, log_id_from_openraft};
use crate::rpc::peer::{Lane, PeerConnection};
use crate::types::{LogId, NodeId};

/// How long a voter may take to answer.
const ANSWER_MAX: Duration = Duration::from_millis(1_500);
/// How much longer than usual an answer may take before other voters are asked as well.
const PATIENCE: Duration = Duration::from_millis(10);

/// What a leader knows when it begins to ask.
struct Leading {
    term: u64,
    /// What a node must have applied before it reads.
    read_at: Option<LogId>,
    voters: Voters,
    /// Where the other voters are.
    others: BTreeMap<NodeId, String>,
}

/// The sets of voters, of which each has to agree: two while the members change, else one.
struct Voters(Vec<BTreeSet<NodeId>>);

impl Reads {
    /// Confirms that this node leads, and returns the entry that must be applied before a read that
    /// arrived before this call.
    pub(super) async fn confirm_leadership(&self) -> Result<Option<LogId>, String> {
        let me = self.engine.node().node_id;
        let leading = self.engine.raft().with_raft_state(move |state| Leading::of(state, me)).await;
        let leading = leading.map_err(|fatal| format!("consensus stopped: {fatal}"))?;
        let Leading { term, read_at, voters, others } =
            leading.ok_or_else(|| "this node does not lead".to_owned())?;

        let peer = |(id, address): (NodeId, String)| {
            (id, self.engine.peers().peer(id, &address, Lane::Control))
        };
        let others: BTreeMap<NodeId, PeerConnection> = others.into_iter().map(peer).collect();
        let mut order: Vec<NodeId> = others.keys().copied().collect();
        // Cached, because it may change meanwhile.
        order.sort_by_cached_key(|id| others[id].expected());
        let agrees = |id: NodeId| {
            let peer = others[&id].clone();
            async move {
                let vote = peer.last_vote(ANSWER_MAX).await;
                (id, vote.is_ok_and(|vote| vote.is_none_or(|vote| vote.term <= term)))
            }
        };
        let patience = |id| others[&id].distance().unwrap_or_default() * 2 + PATIENCE;
        // The next round asks others first.
        let pass_over = |id| others[&id].note_silent();
        if voters.confirm(me, &order, patience, agrees, pass_over).await {
            return Ok(read_at);
        }
        self.confirm_with_heartbeats().await
    }

    async fn confirm_with_heartbeats(&self) -> Result<Option<LogId>, String> {
        match self.engine.raft().get_read_linearizer(ReadPolicy::ReadIndex).await {
            Ok(linearizer) => Ok(Some(log_id_from_openraft(linearizer.read_log_id().log_id()))),
            Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(_))) => {
                Err("this node does not lead".to_owned())
            }
            Err(RaftError::APIError(LinearizableReadError::QuorumNotEnough(_))) => {
                Err("no quorum answered".to_owned())
            }
            Err(RaftError::Fatal(fatal)) => Err(format!("consensus stopped: {fatal}")),
        }
    }
}

impl Leading {
    /// None when this node does not lead.
    fn of(state: &RaftState<TypeConfig>, me: NodeId) -> Option<Self> {
        let vote = state.vote_ref();
        if !vote.is_committed() || vote.leader_id().voted_for != me {
            return None;
        }
        let term = vote.leader_id().term;
        // A new leader does not know how far the one before it had committed, only that its own log
        // has it all.
        let committed = state.local_committed().filter(|id| id.committed_leader_id().term == term);
        let read_at = committed.or(state.log_ids.last()).map(log_id_from_openraft);
        let membership = state.membership_state.effective().membership();
        let address = |id: NodeId| Some((id, membership.get_node(&id)?.peer_addr.clone()));
        Some(Self {
            term,
            read_at,
            voters: Voters(membership.get_joint_config().clone()),
            others: membership.voter_ids().filter(|id| *id != me).filter_map(address).collect(),
        })
    }
}

impl Voters {
    /// Whether these are a majority of each set.
    fn are_decided_by(&self, agreeing: &BTreeSet<NodeId>) -> bool {
        self.0.iter().all(|voters| 2 * voters.intersection(agreeing).count() > voters.len())
    }

    /// Asks the first of the others, as many as decide together with this node, whether they agree, and
    /// then the rest if one of them does not, or takes longer than `patience`. Returns false when one of
    /// all does not agree before enough do: then their votes may not decide.
    async fn confirm<A: Future<Output = (NodeId, bool)>>(
        &self,
        me: NodeId,
        others: &[NodeId],
        patience: impl Fn(NodeId) -> Duration,
        agrees: impl Fn(NodeId) -> A,
        pass_over: impl Fn(NodeId),
    ) -> bool {
        let (first, rest) = others.split_at(self.enough_with(me, others));
        let mut rest = rest.iter().copied();
        let mut impatient = pin!(sleep(first.last().map_or(Duration::ZERO, |id| patience(*id))));
        let mut asked: FuturesUnordered<_> = first.iter().copied().map(&agrees).collect();
        let mut agreeing = BTreeSet::from([me]);
        while !self.are_decided_by(&agreeing) {
            let answer = tokio::select! {
                biased;
                answer = asked.next() => answer,
                () = &mut impatient, if rest.len() > 0 => None,
            };
            match answer {
                Some((id, true)) => {
                    agreeing.insert(id);
                }
                _ if rest.len() > 0 => {
                    first.iter().filter(|id| !agreeing.contains(id)).for_each(|id| pass_over(*id));
                    asked.extend(rest.by_ref().map(&agrees));
                }
                _ => return false,
            }
        }
        true
    }

    /// How many of the others, in their order, decide together with this node; all when they do not.
    fn enough_with(&self, me: NodeId, others: &[NodeId]) -> usize {
        let decide = |count: &usize| {
            let agreeing = others[..*count].iter().copied().chain([me]).collect();
            self.are_decided_by(&agreeing)
        };
        (0..others.len()).find(decide).unwrap_or(others.len())
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use super::*;

    #[test]
    fn as_few_are_asked_as_decide_in_every_set_of_voters() {
        let voters = |sets: &[&[NodeId]]| {
            Voters(sets.iter().map(|ids| ids.iter().copied().collect()).collect())
        };
        for (sets, others, enough) in [
            (&[&[1][..]][..], &[][..], 0),
            (&[&[1, 2]], &[2], 1),
            (&[&[1, 2, 3]], &[3, 2], 1),
            (&[&[1, 2, 3, 4]], &[3, 2, 4], 2),
            (&[&[1, 2, 3, 4, 5]], &[3, 2, 4, 5], 2),
            // While members change, both sets have to agree.
            (&[&[1], &[1, 2]], &[2], 1),
            (&[&[1, 2, 3], &[1, 4, 5]], &[2, 3, 4, 5], 3),
            // This node leads, and is about to leave.
            (&[&[1, 2, 3], &[2, 3]], &[2, 3], 2),
            (&[&[2, 3]], &[2], 1),
        ] {
            assert_eq!(voters(sets).enough_with(1, others), enough, "{sets:?} {others:?}");
        }
        assert!(!voters(&[&[1, 2, 3, 4]]).are_decided_by(&BTreeSet::from([1, 2])));
        assert!(!voters(&[&[1, 2, 3], &[4, 5, 6]]).are_decided_by(&BTreeSet::from([1, 2, 3])));
    }

    #[derive(Clone, Copy, Debug)]
    enum Voter {
        Agrees,
        Refuses,
        Silent,
    }

    /// What asking voters 2, 3, ... shows, after how many milliseconds, and who is passed over.
    async fn asked(others: &[Voter]) -> (bool, u128, Vec<NodeId>) {
        let ids: Vec<NodeId> = (2..).take(others.len()).collect();
        let voters = Voters(vec![ids.iter().copied().chain([1]).collect()]);
        let agrees = |id: NodeId| {
            let voter = others[id as usize - 2];
            async move {
                if let Voter::Silent = voter {
                    sleep(ANSWER_MAX).await;
                }
                (id, matches!(voter, Voter::Agrees))
            }
        };
        let passed_over = RefCell::new(Vec::new());
        let pass_over = |id| passed_over.borrow_mut().push(id);
        let began = tokio::time::Instant::now();
        let confirmed = voters.confirm(1, &ids, |_| PATIENCE, agrees, pass_over).await;
        (confirmed, began.elapsed().as_millis(), passed_over.into_inner())
    }

    #[tokio::test(start_paused = true)]
    async fn nobody_waits_for_a_voter_that_is_silent_while_others_can_decide() {
        use Voter::{Agrees, Refuses, Silent};
        let patience = PATIENCE.as_millis();
        assert_eq!(asked(&[]).await, (true, 0, vec![]));
        assert_eq!(asked(&[Agrees, Silent]).await, (true, 0, vec![]));
        assert_eq!(asked(&[Refuses, Agrees]).await, (true, 0, vec![2]));
        assert_eq!(asked(&[Silent, Agrees]).await, (true, patience, vec![2]));
        assert_eq!(asked(&[Agrees, Silent, Silent, Agrees]).await, (true, patience, vec![3]));
        // Heartbeats decide: whoever refuses may still answer them.
        assert_eq!(asked(&[Refuses, Refuses]).await, (false, 0, vec![2]));
        assert_eq!(asked(&[Silent, Refuses]).await, (false, patience, vec![2]));
    }
}
