//! Starting consensus over an opened storage.

use std::sync::Arc;

use super::clock::Timekeeper;
use super::config::openraft_config;
use super::election::Election;
use super::engine::{Engine, NodeDescription, Raft};
use super::error::ConsensusError;
use super::handle::RaftHandle;
use super::integrity::Integrity;
use super::log::RaftSnapshots;
use super::machine::Machine;
use super::members::RaftMembers;
use super::peers::RaftPeers;
use super::read::Reads;
use super::replication::{AllAcknowledged, Network, Replication};
use super::write::Writes;
use crate::actors::exit::ExitReason;
use crate::actors::transfer::{Outbox, RateLimiter};
use crate::actors::trust::{Duty, Trust};
use crate::config::RaftConfig;
use crate::rpc::peer::PeerConnections;
use crate::runtime::Tasks;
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
    /// The raft actor's tasks.
    pub tasks: Tasks,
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

/// One value of each folder. Only the handles and the actor see them all.
pub(super) struct Parts {
    pub(super) engine: Arc<Engine>,
    pub(super) writes: Arc<Writes>,
    pub(super) reads: Arc<Reads>,
    pub(super) replication: Arc<Replication>,
    pub(super) election: Arc<Election>,
    pub(super) snapshots: RaftSnapshots,
    pub(super) members: RaftMembers,
    pub(super) clock: Arc<Timekeeper>,
    pub(super) integrity: Arc<Integrity>,
}

impl Consensus {
    /// Waits until consensus has stopped, and returns why.
    pub(in crate::actors) async fn stopped(&self) -> ExitReason {
        self.raft.parts.engine.stopped().await
    }

    /// Stops consensus for good.
    pub(in crate::actors) async fn stop(&self) {
        let Parts { engine, writes, .. } = &*self.raft.parts;
        writes.close();
        if let Err(error) = engine.raft().shutdown().await {
            tracing::error!(%error, "consensus did not stop cleanly");
        }
    }
}

/// Starts consensus. It takes part in the cluster from here on, and serves requests once the raft
/// actor runs.
pub async fn start(parts: ConsensusParts) -> Result<Consensus, ConsensusError> {
    let config = openraft_config(&parts.config, parts.trust.may(Duty::Votes))?;
    let acknowledged = AllAcknowledged::default();
    let outbox = Outbox::new(parts.state.clone(), parts.rate_limiter);
    let raft = Raft::new(
        parts.node.node_id,
        config,
        Network::new(
            parts.peers.clone(),
            outbox.clone(),
            acknowledged.clone(),
            parts.log.clone(),
            parts.state.clone(),
        ),
        parts.log.clone(),
        Machine::new(parts.state.clone(), parts.log.clone(), outbox.clone()),
    )
    .await
    .map_err(|error| ConsensusError::Start(error.to_string()))?;
    let ConsensusParts { node, trust, log, state, peers, slow, tasks, .. } = parts;
    let engine = Arc::new(Engine::new(node, trust, raft, log, state, peers));
    let clock = Arc::new(Timekeeper::new(engine.clone()));
    let integrity = Arc::new(Integrity::new(engine.clone()));
    let election = Arc::new(Election::new(engine.clone(), &parts.config));
    let replication = Arc::new(Replication::new(engine.clone(), acknowledged));
    let members = RaftMembers::new(
        engine.clone(),
        election.clone(),
        replication.clone(),
        parts.command_format,
    );
    let snapshots =
        RaftSnapshots::new(engine.clone(), integrity.clone(), replication.clone(), outbox);
    let writes = Writes::new(
        engine.clone(),
        clock.clone(),
        replication.clone(),
        members.clone(),
        slow,
        tasks,
    );
    let parts = Arc::new(Parts {
        writes: Arc::new(writes),
        reads: Arc::new(Reads::new(engine.clone(), replication.clone())),
        snapshots: snapshots.clone(),
        members: members.clone(),
        engine,
        replication,
        election,
        clock,
        integrity,
    });
    let (raft, peers) = (RaftHandle { parts: parts.clone() }, RaftPeers { parts });
    Ok(Consensus { raft, members, peers, snapshots })
}
