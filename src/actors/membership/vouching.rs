//! Decides whether a node that calls belongs to the cluster.
//!
//! Whoever has the cluster's key file can prove that. It does not prove that its node is a member,
//! or still is one. So calls are taken only of members and of nodes that join:
//!
//! ```text
//! this node knows the caller ─────────────────────────────────────> in
//! it does not, and hears no leader ─> the caller was removed ─────> out
//!                                   └> it was not ────────────────> in
//! it does not, and leads, or is the only member ──────────────────> out
//! it does not ─> it asks the members that it knows ─> one does ───> in
//!                        │                         └> none does ──> out
//!                        └> nobody answers ───────────────────────> in, and this is logged
//! ```
//!
//! A node that was away while the cluster changed may not know its own leader, and the members that
//! it asks may have been away as well, or replaced. So "unknown" counts only beside a leader: outdated
//! knowledge must not keep a majority from forming.

use std::collections::HashMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::actors::raft::RaftMembers;
use crate::rpc::peer::Lane;
use crate::types::NodeId;

/// How long the other members may take to answer.
const ASK_MAX: Duration = Duration::from_secs(1);
/// How long an answer counts. A node that joins becomes known, and one that left stays unknown.
const COUNTS_FOR: Duration = Duration::from_secs(5);
/// Most answers that are kept. Node ids are assigned one after the other, so an honest node meets
/// few that it does not know.
const KEPT_MAX: usize = 64;

/// What the other members said about nodes that this one does not know.
#[derive(Debug, Default)]
pub(super) struct Vouching {
    said: Mutex<HashMap<NodeId, Said>>,
    /// Held while the others are asked: all callers wait for one round of questions.
    asking: tokio::sync::Mutex<()>,
}

#[derive(Clone, Copy, Debug)]
struct Said {
    belongs: bool,
    until: Instant,
}

impl Vouching {
    /// Returns whether the calls of `node` are taken.
    pub(super) async fn admits(&self, members: &RaftMembers, node: NodeId) -> bool {
        match self.at_once(members, node) {
            Some(belongs) => belongs,
            // Every call passes here, and only those of strangers need the room for this.
            None => Box::pin(self.ask(members, node)).await,
        }
    }

    async fn ask(&self, members: &RaftMembers, node: NodeId) -> bool {
        let _one_round = self.asking.lock().await;
        if let Some(belongs) = self.at_once(members, node) {
            return belongs;
        }
        let leads = members.view().leads;
        let belongs = !leads && judge(&ask_others(members, node).await);
        if belongs {
            tracing::warn!(node, "a node calls that this one does not know; its calls are taken");
        } else {
            tracing::warn!(node, "a node calls that is no member; its calls are refused");
        }
        self.keep(node, belongs);
        belongs
    }

    /// Returns what is known without asking.
    fn at_once(&self, members: &RaftMembers, node: NodeId) -> Option<bool> {
        if members.knows(node).unwrap_or(true) {
            return Some(true);
        }
        if !members.is_led() {
            return Some(!members.was_removed(node));
        }
        let said = self.said.lock();
        said.get(&node).filter(|said| Instant::now() < said.until).map(|said| said.belongs)
    }

    fn keep(&self, node: NodeId, belongs: bool) {
        let mut said = self.said.lock();
        let now = Instant::now();
        said.retain(|_, said| now < said.until);
        if said.len() < KEPT_MAX {
            said.insert(node, Said { belongs, until: now + COUNTS_FOR });
        }
    }
}

/// Asks the other members whether they know a node. Ends with the first that does. None stands for a
/// member that did not answer.
async fn ask_others(members: &RaftMembers, node: NodeId) -> Vec<Option<bool>> {
    let me = members.node().node_id;
    let mut asked = JoinSet::new();
    for member in members.list().into_iter().filter(|member| ![me, node].contains(&member.id)) {
        let peer = members.connection(member.id, &member.peer_addr, Lane::Control);
        asked.spawn(async move { peer.knows(node, ASK_MAX).await });
    }
    let mut answers = Vec::new();
    while let Some(answered) = asked.join_next().await {
        answers.push(answered.ok().and_then(Result::ok));
        if answers.last() == Some(&Some(true)) {
            break;
        }
    }
    answers
}

/// Decides by what the other members said.
fn judge(answers: &[Option<bool>]) -> bool {
    let is_silent = !answers.is_empty() && answers.iter().all(Option::is_none);
    is_silent || answers.contains(&Some(true))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_member_that_knows_the_node_is_enough_and_silence_is_no_refusal() {
        let (yes, no) = (Some(true), Some(false));
        for (answers, belongs) in [
            (&[][..], false),
            (&[None, None], true),
            (&[None, no], false),
            (&[no, yes], true),
            (&[None, yes], true),
        ] {
            assert_eq!(judge(answers), belongs, "{answers:?}");
        }
    }

    #[test]
    fn no_more_answers_are_kept_than_there_is_room_for() {
        let vouching = Vouching::default();
        for node in 0..10 * KEPT_MAX as u64 {
            vouching.keep(node, false);
        }
        assert_eq!(vouching.said.lock().len(), KEPT_MAX);
    }
}
