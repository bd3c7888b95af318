//! The snapshot actor: it routes each message to the part that does the work.

use std::time::Duration;

use ractor::{Actor, ActorProcessingErr, ActorRef};

use super::apply::{self, ApplyMessage, Receiver};
use super::export::{UNREAD_MAX, export};
use super::handle::SnapshotHandle;
use super::preseed::Preseed;
use super::transfer::Seedings;
use crate::actors::mailbox::{Reply, Slot};
use crate::actors::myself::Myself;
use crate::config::SnapshotConfig;
use crate::rpc::peer::{SeedReport, SeedRequest};
use crate::runtime::Tasks;
use crate::storage::SnapshotFile;
use crate::telemetry::NodeMetrics;

/// What the snapshot actor is told.
pub enum SnapshotMessage {
    /// On the leader: have a snapshot exported, transferred to a node and applied there. Sent by
    /// the membership actor, which is told of each of these.
    Preseed(Preseed, Slot),
    /// On the source: export and transfer a snapshot for the leader. Replies how far that is.
    Transfer(SeedRequest, apply::Reply<SeedReport>, Slot),
    /// On the target: receive and apply a snapshot.
    Apply(ApplyMessage, Slot),
    /// Export a snapshot that contains the entry of this index. Replies with the file.
    Export(u64, Reply<SnapshotFile>, Slot),
    /// Close the snapshots that nobody reads or sends any more. Sent by its own timer.
    Sweep,
    /// Fail, to prove supervision.
    #[cfg(test)]
    Panic,
}

/// What the actor starts with.
pub struct SnapshotArgs {
    /// The way to the actor itself.
    pub handle: SnapshotHandle,
    /// How long a transfer may stall.
    pub config: SnapshotConfig,
    /// Where received bytes are counted.
    pub metrics: NodeMetrics,
    /// Its tasks.
    pub tasks: Tasks,
}

/// What the actor owns.
pub struct SnapshotState {
    handle: SnapshotHandle,
    tasks: Tasks,
    seedings: Seedings,
    receiver: Receiver,
}

/// See the [module](super).
pub struct SnapshotActor;

impl Actor for SnapshotActor {
    type Msg = SnapshotMessage;
    type State = SnapshotState;
    type Arguments = SnapshotArgs;

    async fn pre_start(
        &self,
        myself: ActorRef<SnapshotMessage>,
        SnapshotArgs { handle, config, metrics, tasks }: SnapshotArgs,
    ) -> Result<SnapshotState, ActorProcessingErr> {
        let myself = Myself::new(myself, tasks.clone());

        let stall_max = Duration::from_millis(config.transfer_stall_ms);
        myself.every("timer", UNREAD_MAX.min(stall_max) / 2, || SnapshotMessage::Sweep);
        let (raft, incoming) = (handle.shared.raft.clone(), handle.shared.incoming.clone());
        let seedings = Seedings::new(raft.clone(), stall_max, tasks.clone());

        let receiver = Receiver::new(raft, incoming, metrics, stall_max, tasks.clone());
        Ok(SnapshotState { handle, tasks, seedings, receiver })
    }

    async fn handle(
        &self,
        _myself: ActorRef<SnapshotMessage>,
        message: SnapshotMessage,
        state: &mut SnapshotState,
    ) -> Result<(), ActorProcessingErr> {
        match message {
            SnapshotMessage::Preseed(preseed, _slot) => {
                state.tasks.run_job("preseed", state.handle.clone().run_preseed(preseed));
            }
            SnapshotMessage::Transfer(request, reply, _slot) => {
                drop(reply.send(state.seedings.seed(request)))
            }
            SnapshotMessage::Apply(message, _slot) => state.receiver.handle(message),
            SnapshotMessage::Export(least, reply, _slot) => {
                let exported = export(state.handle.shared.raft.clone(), least);
                state.tasks.run_job("export", async move { drop(reply.send(exported.await)) });
            }
            SnapshotMessage::Sweep => {
                state.handle.shared.downloads.sweep();
                state.handle.shared.raft.outbox().sweep();
                state.receiver.sweep();
            }
            #[cfg(test)]
            SnapshotMessage::Panic => panic!("asked to fail"),
        }
        Ok(())
    }
}
