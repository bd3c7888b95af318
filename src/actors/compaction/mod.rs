//! Forgetting history by itself, so that it does not grow for ever.
//!
//! Every node has this actor and notes when the store was at which revision. The leader proposes
//! to compact, and so does a member that needs the space. What is kept is decided in `plan`; the flusher removes the rest from the disk in small
//! steps (`storage::state::changes::compaction`).
//!
//! # On failure
//! A panic loses the notes: history then stays for up to twice as long.

mod plan;
mod readers;

use std::time::Duration;

use ractor::{Actor, ActorProcessingErr, ActorRef};
use tokio::time::Instant;

use super::myself::Myself;
use super::raft::RaftHandle;
use super::watch::WatchHub;
use crate::config::HistoryConfig;
use crate::rpc::peer::ForwardedWrite;
use crate::runtime::Tasks;
use crate::types::{CompactRequest, Operation, OperationError, RequestError};
use plan::{Halving, Pressure, Situation, Timeline, target};
use readers::Readers;

/// How often the actor looks at the space.
const LOOK_EVERY: Duration = Duration::from_millis(250);
/// How often it compacts while there is enough space.
const COMPACT_EVERY: Duration = Duration::from_secs(5);
/// How long a leader with a full disk takes to hand over.
const HAND_OVER_WITHIN: Duration = Duration::from_secs(1);
/// How long a proposal may take.
const PROPOSAL_MAX: Duration = Duration::from_secs(5);

/// What the compaction actor is told.
pub enum CompactionMessage {
    /// Time to look how much history there is. Sent by its own timer; no reply.
    Look,
    /// A proposal to compact has ended. Sent by its own task; no reply.
    Compacted,
    /// Fail, to prove supervision.
    #[cfg(test)]
    Panic,
}

/// What the actor starts with.
pub struct CompactionArgs {
    /// Where compactions are proposed.
    pub raft: RaftHandle,
    /// Who still reads history.
    pub hub: WatchHub,
    /// How much to keep.
    pub config: HistoryConfig,
    /// Its tasks.
    pub tasks: Tasks,
}

/// What the actor owns.
pub struct CompactionState {
    args: CompactionArgs,
    timeline: Timeline,
    readers: Readers,
    halving: Halving,
    myself: Myself<CompactionMessage>,
    is_compacting: bool,
    due: Instant,
    /// Since when this node leads with little space.
    short_since: Option<Instant>,
}

/// See the module.
pub struct CompactionActor;

impl Actor for CompactionActor {
    type Msg = CompactionMessage;
    type State = CompactionState;
    type Arguments = CompactionArgs;

    async fn pre_start(
        &self,
        myself: ActorRef<CompactionMessage>,
        args: CompactionArgs,
    ) -> Result<CompactionState, ActorProcessingErr> {
        let myself = Myself::new(myself, args.tasks.clone());
        myself.every("timer", LOOK_EVERY, || CompactionMessage::Look);
        Ok(CompactionState {
            readers: Readers::new(&args.raft),
            halving: Halving::default(),
            args,
            timeline: Timeline::default(),
            myself,
            is_compacting: false,
            due: Instant::now(),
            short_since: None,
        })
    }

    async fn handle(
        &self,
        _myself: ActorRef<CompactionMessage>,
        message: CompactionMessage,
        state: &mut CompactionState,
    ) -> Result<(), ActorProcessingErr> {
        match message {
            CompactionMessage::Look => on_look(state),
            CompactionMessage::Compacted => state.is_compacting = false,
            #[cfg(test)]
            CompactionMessage::Panic => panic!("asked to fail"),
        }
        Ok(())
    }
}

fn on_look(state: &mut CompactionState) {
    let CompactionArgs { raft, hub, config, .. } = &state.args;
    state.readers.look(raft, hub);
    if !config.compact {
        return;
    }
    let space = raft.disk_space();
    // It would lose history for nothing, and its own writes might stop the node.
    if space.budget.is_nearly_full {
        return;
    }
    let leads = raft.leads();
    // A leader that is short of space hands over if it can. Only if it stays does its history give way.
    state.short_since = (leads && space.used_bytes >= space.budget.history_max)
        .then(|| state.short_since.unwrap_or_else(Instant::now));
    let stays = state.short_since.is_some_and(|since| since.elapsed() >= HAND_OVER_WITHIN);
    let limit_bytes = space.budget.state_max;
    let own = Pressure::of(space.used_bytes, &space.budget, stays);
    let pressure = match if raft.followers_need_space() { Pressure::Critical } else { own } {
        // The space of the last compaction is still to come.
        Pressure::Critical if raft.is_compacting() => Pressure::Tight,
        Pressure::Critical
            if !raft.followers_need_space()
                && !state.halving.is_useful(space.used_bytes, limit_bytes) =>
        {
            Pressure::Tight
        }
        pressure => pressure,
    };
    if pressure == Pressure::None && Instant::now() < state.due {
        return;
    }
    state.due = Instant::now() + COMPACT_EVERY;
    let (now_ms, revision) = (raft.replicated_time_ms(), raft.applied_revision());
    state.timeline.note(now_ms, revision, config.keep_s.saturating_mul(1_000));
    if state.is_compacting || !leads && pressure == Pressure::None {
        return;
    }
    let compact_revision = raft.compact_revision();
    let unwatched = Situation { now_ms, revision, compact_revision, pressure, watched_from: None };
    // Most looks find nothing to forget, and the hub asks every watch whether it is behind.
    if target(config, &state.timeline, unwatched).is_none() {
        return;
    }
    let situation = Situation { watched_from: hub.behind(), ..unwatched };
    let Some(revision) = target(config, &state.timeline, situation) else { return };
    if pressure == Pressure::Critical {
        state.halving.begin(space.used_bytes);
    }
    let raft = raft.clone();
    state.is_compacting = true;
    state.myself.run("compaction", async move {
        match compact(&raft, revision).await {
            Ok(()) => tracing::info!(revision, "compacted the history"),
            Err(error) => {
                tracing::debug!(revision, %error, "history is compacted at the next look")
            }
        }
        CompactionMessage::Compacted
    });
}

async fn compact(raft: &RaftHandle, revision: u64) -> Result<(), RequestError> {
    let write = ForwardedWrite::of_cluster(Operation::Compact(CompactRequest { revision }));
    match raft.propose(&write, Instant::now() + PROPOSAL_MAX).await {
        // Somebody else was faster.
        Ok(_) | Err(RequestError::Operation(OperationError::Compacted { .. })) => Ok(()),
        Err(error) => Err(error),
    }
}
