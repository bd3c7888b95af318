//! The interface that every child of the supervisor implements, and its adapter for ractor.
//!
//! `start` and `handle` are synchronous, so an actor cannot await I/O while its mailbox waits. It
//! starts such work through [`Myself`] instead.

use std::marker::PhantomData;

use futures_util::future::BoxFuture;
use ractor::{Actor, ActorCell, ActorProcessingErr, ActorRef, Message, SpawnErr};
use tokio::task::JoinHandle;

use super::myself::Myself;
use crate::runtime::Tasks;

/// An actor under the supervisor. The implementing type is its state, which a restart discards.
pub(super) trait ChildActor: Sized + Send + 'static {
    /// The messages that it handles.
    type Message: Message;
    /// The arguments of each start.
    type Args: Send + 'static;

    /// Starts the actor's tasks, and returns its state.
    fn start(args: Self::Args, myself: Myself<Self::Message>) -> Result<Self, ActorProcessingErr>;

    /// Handles one message.
    fn handle(&mut self, message: Self::Message);

    /// Runs at a graceful shutdown, before the actor's tasks are cancelled.
    fn stop(&mut self) -> impl Future<Output = ()> + Send {
        std::future::ready(())
    }
}

/// A starting actor. It resolves to the actor and its task.
pub(super) type Spawn = BoxFuture<'static, Result<(ActorCell, JoinHandle<()>), SpawnErr>>;

/// Starts an actor that owns `tasks`, linked to the supervisor.
pub(super) fn spawn<A: ChildActor>(args: A::Args, tasks: Tasks, supervisor: ActorCell) -> Spawn {
    Box::pin(async move {
        let adapter = Adapter::<A>(PhantomData);
        let (actor, task) = Actor::spawn_linked(None, adapter, (args, tasks), supervisor).await?;
        Ok((actor.get_cell(), task))
    })
}

/// Implements ractor's trait for `A`. ractor requires it to be `Sync`, which `A` need not be.
struct Adapter<A>(PhantomData<fn() -> A>);

impl<A: ChildActor> Actor for Adapter<A> {
    type Msg = A::Message;
    type State = A;
    type Arguments = (A::Args, Tasks);

    async fn pre_start(
        &self,
        actor: ActorRef<A::Message>,
        (args, tasks): Self::Arguments,
    ) -> Result<A, ActorProcessingErr> {
        A::start(args, Myself::new(actor, tasks))
    }

    async fn handle(
        &self,
        _actor: ActorRef<A::Message>,
        message: A::Message,
        state: &mut A,
    ) -> Result<(), ActorProcessingErr> {
        state.handle(message);
        Ok(())
    }

    async fn post_stop(
        &self,
        _actor: ActorRef<A::Message>,
        state: &mut A,
    ) -> Result<(), ActorProcessingErr> {
        state.stop().await;
        Ok(())
    }
}
