//! Starting consensus over an opened storage.

use std::sync::Arc;

use openraft::async_runtime::WatchReceiver as _;
use openraft::storage::{RaftLogStorage as _, RaftStateMachine as _};

use super::acknowledged::AllAcknowledged;
use super::agreement::Compared;
use super::clock::ReplicatedClock;
use super::config::openraft_config;
use super::core::{Core, NodeDescription, Raft};
use super::deletes;
use super::error::ConsensusError;
use super::handle::RaftHandle;
use super::leader_watch::LeaderWatch;
use super::long_writes::LongWrites;
use super::network::Network;
use super::other_members::OtherMembers;
use super::pacing::CommitWaiters;
use super::proposal_queue::ProposalQueue;
use super::proposals::ProposalCounts;
use super::propose::hand_over;
use super::raft_members::RaftMembers;
use super::raft_peers::RaftPeers;
use super::raft_snapshots::RaftSnapshots;
use super::read_queue::ReadQueue;
use super::silence::Timings;
use super::space;
use crate::actors::transfer::RateLimiter;
use crate::actors::trust::{Duty, Trust};
use crate::config::RaftConfig;
use crate::consensus::log_id_from_openraft;
use crate::rpc::peer::PeerConnections;
use crate::storage::log::LogStore;
use crate::storage::state::StateStore;
use crate::telemetry::SlowLog;

/// What consensus stands on.
pub struct ConsensusParts {
    /// Who this node is.
    pub node: NodeDescription,
    /// The newest format of commands that it reads.
    pub command_format: u8,
    /// Where slow requests are told of.
    pub slow: Arc<SlowLog>,
    /// Its timings.
    pub config: RaftConfig,
    /// The log.
    pub log: LogStore,
    /// The state.
    pub state: StateStore,
    /// The connections to peers.
    pub peers: PeerConnections,
    /// How fast snapshots are sent.
    pub rate_limiter: RateLimiter,
    /// Whether the node trusts what it holds.
    pub trust: Trust,
}

/// Running consensus: one handle for each kind of user, who is given no other.
#[derive(Clone)]
pub struct Consensus {
    /// Proposals and reads.
    pub raft: RaftHandle,
    /// The members.
    pub members: RaftMembers,
    /// What peers call.
    pub peers: RaftPeers,
    /// What the transfer of snapshots needs.
    pub snapshots: RaftSnapshots,
}

/// Starts consensus; it takes part in the cluster from here on.
pub async fn start(parts: ConsensusParts) -> Result<Consensus, ConsensusError> {
    let config = openraft_config(&parts.config, parts.trust.may(Duty::Votes))?;
    discard_useless_snapshots(&parts.log, &parts.state)
        .await
        .map_err(|error| ConsensusError::Start(error.to_string()))?;
    let acknowledged = AllAcknowledged::default();
    let raft = Raft::new(
        parts.node.node_id,
        config,
        Network::new(
            parts.peers.clone(),
            parts.rate_limiter.clone(),
            acknowledged.clone(),
            parts.log.clone(),
        ),
        parts.log.clone(),
        parts.state.clone(),
    )
    .await
    .map_err(|error| ConsensusError::Start(error.to_string()))?;
    tokio::spawn(stand_while_trusted(raft.clone(), parts.trust.clone()));
    let core = Arc::new(Core {
        server: raft.server_metrics(),
        raft,
        node: parts.node,
        command_format: parts.command_format,
        trust: parts.trust,
        slow: parts.slow,
        log: parts.log,
        state: parts.state,
        peers: parts.peers,
        clock: ReplicatedClock::default(),
        rate_limiter: parts.rate_limiter,
        commit_waiters: CommitWaiters::default(),
        acknowledged,
        reads: ReadQueue::default(),
        proposals: ProposalCounts::default(),
        queue: ProposalQueue::default(),
        long_writes: LongWrites::default(),
        compared: Compared::default(),
        leader: LeaderWatch::new(Timings::new(&parts.config)),
        others: OtherMembers::default(),
        leads_since: std::sync::Mutex::default(),
        install_gate: tokio::sync::RwLock::new(()),
    });
    tokio::spawn(hand_over_or_stop(core.clone()));
    tokio::spawn(deletes::drive(core.clone()));
    tokio::spawn(space::watch(core.clone()));
    Ok(Consensus {
        raft: RaftHandle { core: core.clone() },
        members: RaftMembers { core: core.clone() },
        peers: RaftPeers { core: core.clone() },
        snapshots: RaftSnapshots { core },
    })
}

/// Discards snapshots that end before the log begins. A follower that lacks an entry between them could get
/// neither the entry nor a snapshot that holds it. Consensus makes a new one when there is none.
async fn discard_useless_snapshots(log: &LogStore, state: &StateStore) -> std::io::Result<()> {
    let held = log.clone().get_log_state().await?;
    let applied = state.clone().applied_state().await?.0;
    // Of a log that ends before the state, consensus keeps nothing.
    let ends_before = held.last_log_id < applied;
    let begins_after = if ends_before { applied } else { held.last_purged_log_id };
    state.discard_snapshots_before(begins_after.as_ref().map(log_id_from_openraft));
    Ok(())
}

/// Hands over commands. Without that a leader takes no writes, and nobody else can lead: should it
/// panic, consensus stops, and the node with it.
async fn hand_over_or_stop(core: Arc<Core>) {
    let raft = core.raft.clone();
    if tokio::spawn(hand_over(core)).await.is_err_and(|ended| ended.is_panic()) {
        tracing::error!("handing writes to consensus failed; the node stops");
        // It fails only when consensus has stopped already.
        let _ = raft.shutdown().await;
    }
}

/// Has the node stand for election only while it trusts what it holds. Ends with consensus.
async fn stand_while_trusted(raft: Raft, trust: Trust) {
    let mut reasons = trust.watch();
    let mut consensus = raft.server_metrics();
    loop {
        raft.runtime_config().elect(trust.may(Duty::Votes));
        tokio::select! {
            changed = reasons.changed() => if changed.is_err() { return },
            // Whatever changes in it; its end is what is waited for.
            changed = consensus.changed() => if changed.is_err() { return },
        }
    }
}
