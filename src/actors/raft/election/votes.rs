//! What candidates and leaders ask of this node: votes, and transfers of leadership. Each call is
//! translated, given to openraft, and its response translated back.

use openraft::async_runtime::WatchReceiver as _;
use openraft::raft;
use openraft::raft::TransferLeaderRequest as RaftTransferLeaderRequest;

use super::Election;
use crate::actors::raft::engine::stopped;
use crate::actors::trust::Duty;
use crate::consensus::{
    TypeConfig, log_id_from_openraft, log_id_to_openraft, vote_from_openraft, vote_to_openraft,
};
use crate::rpc::peer::{PeerRefusal, TransferLeaderRequest, VoteRequest, VoteResponse};
use crate::types::{Distrust, LogId, Vote};

impl Election {
    /// Votes for a candidate, or refuses.
    pub async fn vote(&self, request: VoteRequest) -> Result<VoteResponse, PeerRefusal> {
        self.check_votes_for(request.last_log_id)?;
        // A leader that transfers its leadership allows the vote itself.
        if !request.leadership_transfer && self.honours_leader(&request.vote).await {
            return Ok(self.vote_refused());
        }
        self.engine.raft().vote(vote_request(request)).await.map_err(stopped).map(vote_response)
    }

    /// Tells a node whether it would get this node's vote.
    pub async fn pre_vote(&self, request: VoteRequest) -> Result<VoteResponse, PeerRefusal> {
        self.check_votes_for(request.last_log_id)?;
        if self.honours_leader(&request.vote).await {
            return Ok(self.vote_refused());
        }
        self.engine.raft().pre_vote(vote_request(request)).await.map_err(stopped).map(vote_response)
    }

    /// Takes over when the leader asks for it. Returns whether this node tries.
    pub async fn transfer_leader(
        &self,
        request: TransferLeaderRequest,
    ) -> Result<bool, PeerRefusal> {
        self.check_votes()?;
        if request.to != self.engine.node().node_id {
            // openraft would end the leader's lease here as well, and this node would stand against the
            // successor at once. It need not: a vote for a successor does not ask for the lease.
            return Ok(true);
        }
        *self.transfer_term.lock() = request.from.term.checked_add(1);
        let request = RaftTransferLeaderRequest::new(
            vote_to_openraft(&request.from),
            request.to,
            request.last_log_id.as_ref().map(log_id_to_openraft),
        );
        let outcome = self.engine.raft().handle_transfer_leader(request).await.map_err(stopped)?;
        Ok(outcome.is_ok())
    }

    fn vote_refused(&self) -> VoteResponse {
        let vote = vote_from_openraft(&self.engine.server().borrow_watched().vote);
        VoteResponse { vote, vote_granted: false, last_log_id: None }
    }

    /// A node whose log lost entries may vote for a candidate whose log ends where its own did, or
    /// later: that is the vote it would have given.
    fn check_votes_for(&self, candidate: Option<LogId>) -> Result<(), PeerRefusal> {
        let Err(refusal) = self.check_votes() else { return Ok(()) };
        let reasons = self.engine.trust().reasons();
        let lost = self.engine.log().lost().and_then(|lost| lost.last);
        let lost_alone =
            reasons.iter().all(|reason| matches!(reason, Distrust::LogLostEntries { .. }));
        match lost {
            Some(_) if lost_alone && candidate >= lost => Ok(()),
            _ => Err(refusal),
        }
    }

    /// How this node voted last; none before its first vote. Refused while it must not vote: then it may
    /// have forgotten a later vote.
    pub fn last_vote(&self) -> Result<Option<Vote>, PeerRefusal> {
        self.check_votes()?;
        Ok(self.engine.log().last_vote())
    }

    /// Refuses to vote while this node does not trust what it holds.
    fn check_votes(&self) -> Result<(), PeerRefusal> {
        let trust = self.engine.trust();
        match trust.may(Duty::Votes) {
            true => Ok(()),
            false => Err(PeerRefusal::Untrusted { reason: trust.describe() }),
        }
    }
}

fn vote_request(request: VoteRequest) -> raft::VoteRequest<TypeConfig> {
    let mut vote = raft::VoteRequest::new(
        vote_to_openraft(&request.vote),
        request.last_log_id.as_ref().map(log_id_to_openraft),
    );
    vote.leadership_transfer = request.leadership_transfer;
    vote
}

fn vote_response(reply: raft::VoteResponse<TypeConfig>) -> VoteResponse {
    VoteResponse {
        vote: vote_from_openraft(&reply.vote),
        vote_granted: reply.vote_granted,
        last_log_id: reply.last_log_id.as_ref().map(log_id_from_openraft),
    }
}
