//! The actor that owns the loops of consensus, and hands leadership over.
//!
//! Requests never pass through it: they use the [`RaftHandle`].
//!
//! # On failure
//! The actor and all its loops restart, and read everything again from openraft. Writes that were
//! being submitted end as unknown. openraft itself cannot be restarted in place: when it stops, the
//! supervisor stops the node.

use std::time::Duration;

use ractor::{Actor, ActorProcessingErr, ActorRef};
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::handle::RaftHandle;
use super::start::Parts;
use crate::config::RaftConfig;
use crate::runtime::Tasks;

/// How long a hand-over of leadership may take.
const HAND_OVER_MAX: Duration = Duration::from_secs(3);

/// What the raft actor is told.
pub enum RaftMessage {
    /// Give leadership to another voter, if this node has it. Sent by the supervisor when the node
    /// stops; replies once another node leads, or nobody could be found.
    HandOver(oneshot::Sender<()>),
    /// Fail, to prove supervision.
    #[cfg(test)]
    Panic,
}

/// What the actor starts with, and owns.
pub struct RaftArgs {
    /// Consensus.
    pub raft: RaftHandle,
    /// How much log to keep.
    pub config: RaftConfig,
    /// Its tasks.
    pub tasks: Tasks,
}

/// See the module.
pub struct RaftActor;

impl Actor for RaftActor {
    type Msg = RaftMessage;
    type State = RaftArgs;
    type Arguments = RaftArgs;

    async fn pre_start(
        &self,
        _myself: ActorRef<RaftMessage>,
        args: RaftArgs,
    ) -> Result<RaftArgs, ActorProcessingErr> {
        let RaftArgs { raft, config, tasks } = &args;
        let Parts {
            writes,
            reads,
            replication,
            election,
            snapshots,
            clock,
            integrity,
            members,
            ..
        } = &*raft.parts;
        tasks.run_loop("proposals", writes.clone().submit_queued());
        tasks.run_loop("forwarding", writes.clone().forward_queued());
        tasks.run_loop("staged-deletes", writes.clone().drive_deletes());
        tasks.run_loop("space", writes.clone().watch_space());
        tasks.run_loop("store-id", raft.clone().initialize_store());
        tasks.run_loop("read-index", reads.clone().serve_read_rounds());
        tasks.run_loop("round-trips", replication.clone().warn_of_distances());
        tasks.run_loop("candidacy", election.clone().stand_while_trusted());
        tasks.run_loop("failover", election.clone().stand_when_leaderless());
        tasks.run_loop("heartbeats", election.clone().send_heartbeats());
        tasks.run_loop("leader-health", members.clone().lead_while_healthy());
        tasks.run_loop("quorum", members.clone().track_quorum());
        tasks.run_loop("early-votes", election.clone().request_votes_early());
        tasks.run_loop("log-purge", snapshots.clone().purge_log(config.clone()));
        tasks.run_job("log-format", snapshots.clone().convert_log());

        tasks.run_loop("clock", clock.clone().keep_time());
        tasks.run_loop("state-comparison", integrity.clone().compare_states());
        Ok(args)
    }

    async fn handle(
        &self,
        _myself: ActorRef<RaftMessage>,
        message: RaftMessage,
        state: &mut RaftArgs,
    ) -> Result<(), ActorProcessingErr> {
        match message {
            RaftMessage::HandOver(reply) => {
                let raft = state.raft.clone();
                state.tasks.run_job("hand-over", async move {
                    hand_over(&raft.parts).await;
                    // The node waits with a limit of its own and may be gone.
                    let _ = reply.send(());
                });
            }
            #[cfg(test)]
            RaftMessage::Panic => panic!("asked to fail"),
        }
        Ok(())
    }
}

/// Gives leadership to the live voter with the longest log, and waits until it has it.
async fn hand_over(parts: &Parts) {
    let successors = parts.members.view().successors(parts.engine.node().node_id);
    let Some(&successor) = successors.first() else { return };
    tracing::info!(successor, "handing over leadership");
    if !parts.election.hand_over_to(successor, Instant::now() + HAND_OVER_MAX).await {
        tracing::warn!(successor, "leadership transfer timed out");
    }
}
