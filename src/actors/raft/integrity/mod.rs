//! Members compare their states. The leader asks every member for the hash of its state after one
//! entry. A member that differs from the majority is told so; it stops serving and repairs itself.
//!
//! Snapshots are compared as well: a node asks the others before it gives its state away, and a
//! node that receives a snapshot asks what the others held after its last entry.
//!
//! # What must stay true
//! - Only states after the same entry are compared. A member that is behind is asked again; one
//!   that is too far behind is left for the next round.
//! - Without a majority among those that answered, nobody is told anything, because it cannot be
//!   known which state is right. An error in the log asks the operator to decide.
//! - An idle cluster compares once, and again when something was applied.
//! - A leader that does not trust its own state compares nothing.
//! - No snapshot passes on a state that at least as many members contradict as confirm. When nobody
//!   answers (a single node, or the last one that is left) there is nothing to compare with.

mod agreement;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use openraft::async_runtime::WatchReceiver as _;
use tokio::time::{MissedTickBehavior, interval, sleep};

pub use self::agreement::is_held;
use self::agreement::{Verdict, compare};
use crate::actors::raft::engine::{Engine, Leadership};
use crate::actors::trust::Duty;
use crate::rpc::peer::{HashReport, Lane, PeerConnection, PeerRefusal};
use crate::storage::snapshot::SnapshotHeader;
use crate::types::{Distrust, NodeId, PeerAddress, RequestError, StateHash};

/// How often the leader compares.
const COMPARE_INTERVAL: Duration = Duration::from_secs(5);
/// The pause before a member that has not applied the entry yet is asked again; each is twice as
/// long as the one before.
const BEHIND_PAUSE: Duration = Duration::from_millis(10);
/// How often a member is asked in one round.
const ASKED_MAX: u32 = 7;

/// The hash of a member's state after the entry `index`; none when it does not say, or does not
/// trust it anyway.
pub async fn ask_hash(peer: &PeerConnection, index: u64) -> Option<StateHash> {
    let mut pause = BEHIND_PAUSE;
    for _ in 0..ASKED_MAX {
        match peer.state_hash(index, peer.quick_limit()).await {
            Ok(HashReport { trusted: false, .. }) | Err(_) => return None,
            Ok(HashReport { hash: Some(hash), .. }) => return Some(hash),
            Ok(HashReport { applied, .. }) if applied >= index => return None,
            Ok(_) => sleep(pause).await,
        }
        pause *= 2;
    }
    None
}

/// Compares this node's state with those of the other members.
pub struct Integrity {
    engine: Arc<Engine>,
    /// The last entry after which every member that answered held the same state.
    agreed_index: AtomicU64,
    /// Whether states differed and no majority held one of them.
    no_majority: AtomicBool,
}

impl Integrity {
    pub fn new(engine: Arc<Engine>) -> Self {
        Self { engine, agreed_index: AtomicU64::new(0), no_majority: AtomicBool::new(false) }
    }

    /// The last entry after which all agreed, and whether lately no majority held one state.
    pub fn compared(&self) -> (u64, bool) {
        (self.agreed_index.load(Relaxed), self.no_majority.load(Relaxed))
    }

    /// What this node's state is after the entry `index`.
    pub fn hash_report(&self, index: u64) -> HashReport {
        let applied = self.engine.applied_log_id().map_or(0, |applied| applied.index);
        let trusted = self.engine.trust().may(Duty::Gives);
        HashReport { hash: self.engine.state().hash_at(index), applied, trusted }
    }

    /// Compares the members' states for as long as the handle's consensus runs. Run by the raft
    /// actor.
    pub async fn compare_states(self: Arc<Self>) {
        let mut interval = interval(COMPARE_INTERVAL);
        interval.set_missed_tick_behavior(MissedTickBehavior::Skip);
        let mut last = 0;
        loop {
            interval.tick().await;
            let leads = self.engine.leadership() == Leadership::Local
                && self.engine.trust().may(Duty::Gives);
            let index = self.engine.applied_log_id().map_or(0, |applied| applied.index);
            if !leads {
                (last, _) = (0, self.no_majority.store(false, Relaxed));
            } else if index > last && self.compare_after(index).await {
                last = index;
            }
        }
    }

    /// One round. Returns whether every member answered and all agreed.
    async fn compare_after(&self, index: u64) -> bool {
        let me = self.engine.node().node_id;
        let Some(mine) = self.engine.state().hash_at(index) else { return false };
        let responses = self.ask_hashes(&self.member_addresses(), index).await;
        let all_answered = responses.iter().all(|(_, hash)| hash.is_some());
        let answered = responses.into_iter().filter_map(|(node, hash)| Some((node, hash?)));
        let hashes: BTreeMap<_, _> = answered.chain([(me, mine)]).collect();
        let verdict = compare(&hashes);
        self.act(&verdict, &hashes, index).await;
        verdict == Verdict::Agree && all_answered
    }

    /// Makes sure that no majority of the others, as far as they can be asked, holds another state than
    /// this node: before it is given to anybody. Returns false when nobody can tell which is right.
    ///
    /// # Errors
    /// This node trusts its own state no longer.
    pub async fn is_agreed(&self) -> Result<bool, RequestError> {
        self.engine.trust().check_gives()?;
        let me = self.engine.node().node_id;
        let index = self.engine.applied_log_id().map_or(0, |applied| applied.index);
        let Some(mine) = self.engine.state().hash_at(index) else { return Ok(true) };
        let answered = self.ask_hashes(&self.member_addresses(), index).await.into_iter();
        let answered = answered.filter_map(|(node, hash)| Some((node, hash?)));
        match compare(&answered.chain([(me, mine)]).collect()) {
            Verdict::Differ(nodes) if nodes.contains(&me) => {
                self.engine.trust().distrust(Distrust::StateDiffers { index });
                self.engine.trust().check_gives().map(|()| false)
            }
            // Whoever differs is told by the leader.
            Verdict::Agree | Verdict::Differ(_) => Ok(true),
            Verdict::NoMajority => Ok(false),
        }
    }

    /// Makes sure that a snapshot is of the state that the members it names held after its last
    /// entry, as far as they can be asked and still know.
    pub async fn check_held(&self, snapshot: &SnapshotHeader) -> Result<(), PeerRefusal> {
        let index = snapshot.last_log_id.map_or(0, |last| last.index);
        let answered = self.ask_hashes(&snapshot.membership.nodes, index).await;
        if is_held(snapshot.hash, answered.into_iter().filter_map(|(_, hash)| hash)) {
            return Ok(());
        }
        let reason = format!("the members held another state after entry {index}");
        Err(PeerRefusal::Invalid { reason })
    }

    fn member_addresses(&self) -> BTreeMap<NodeId, PeerAddress> {
        let metrics = self.engine.metrics();
        let nodes = metrics.membership_config.membership().nodes();
        nodes.map(|(node, address)| (*node, address.clone())).collect()
    }

    /// What the states of these nodes were after an entry, but for this one's.
    async fn ask_hashes(
        &self,
        nodes: &BTreeMap<NodeId, PeerAddress>,
        index: u64,
    ) -> Vec<(NodeId, Option<StateHash>)> {
        let me = self.engine.node().node_id;
        let others = nodes.iter().filter(|(node, _)| **node != me);
        let asked = others.map(|(node, address)| async {
            let peer = self.engine.peers().peer(*node, &address.peer_addr, Lane::Control);
            (*node, ask_hash(&peer, index).await)
        });
        futures_util::future::join_all(asked).await
    }

    async fn act(&self, verdict: &Verdict, hashes: &BTreeMap<NodeId, StateHash>, index: u64) {
        let was_split = self.no_majority.swap(*verdict == Verdict::NoMajority, Relaxed);
        match verdict {
            Verdict::Agree => self.agreed_index.store(index, Relaxed),
            Verdict::NoMajority if was_split => {}
            Verdict::NoMajority => tracing::error!(
                index,
                ?hashes,
                "the members' states differ and no majority holds one of them; none is replaced: \
                 compare them and remove the members that are wrong"
            ),
            Verdict::Differ(nodes) => {
                tracing::error!(index, ?nodes, ?hashes, "states differ from the majority's");
                for node in nodes {
                    self.tell_differs(*node, index).await;
                }
            }
        }
    }

    async fn tell_differs(&self, node: NodeId, index: u64) {
        if node == self.engine.node().node_id {
            return self.engine.trust().distrust(Distrust::StateDiffers { index });
        }
        let server = self.engine.server().borrow_watched().clone();
        let Some(address) = server.membership_config.get_node(&node) else { return };
        let peer = self.engine.peers().peer(node, &address.peer_addr, Lane::Control);
        // One that is not told now is told in the next round.
        if let Err(error) = peer.state_differs(index, peer.quick_limit()).await {
            tracing::warn!(node, %error, "cannot notify a member of its state hash mismatch");
        }
    }
}
