//! Lets an actor work outside `handle`. The actor starts a task, whose outcome comes back as a
//! message.
//!
//! That message clears any "in progress" flag. If the task panics instead, the actor fails and the
//! flag is dropped with its state.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use ractor::{ActorRef, Message};
use tokio::sync::watch;
use tokio::time::{MissedTickBehavior, interval};

use crate::runtime::Tasks;

/// An actor's own address, and its tasks.
pub struct Myself<M> {
    send: Arc<dyn Fn(M) + Send + Sync>,
    tasks: Tasks,
}

impl<M> Clone for Myself<M> {
    fn clone(&self) -> Self {
        Self { send: Arc::clone(&self.send), tasks: self.tasks.clone() }
    }
}

impl<M: Message> Myself<M> {
    pub(super) fn new(actor: ActorRef<M>, tasks: Tasks) -> Self {
        // If the actor is gone, the message can be dropped: its successor starts from the
        // replicated state.
        Self { send: Arc::new(move |message| drop(actor.send_message(message))), tasks }
    }

    /// Returns the address of a component of the actor that has its own message type.
    pub(super) fn map<P: 'static>(&self, wrap: fn(P) -> M) -> Myself<P> {
        let send = Arc::clone(&self.send);
        Myself { send: Arc::new(move |part| send(wrap(part))), tasks: self.tasks.clone() }
    }

    pub(super) fn tasks(&self) -> &Tasks {
        &self.tasks
    }

    pub(super) fn send(&self, message: M) {
        (self.send)(message);
    }

    /// Starts a job, and sends the message that it returns.
    pub(super) fn run(&self, name: &'static str, job: impl Future<Output = M> + Send + 'static) {
        let myself = self.clone();
        self.tasks.run_job(name, async move { myself.send(job.await) });
    }

    /// Sends a message immediately, and then every `period`. Missed ticks are skipped.
    pub(super) fn every(&self, name: &'static str, period: Duration, message: fn() -> M) {
        let myself = self.clone();
        self.tasks.run_loop(name, async move {
            let mut ticks = interval(period);
            ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
            loop {
                ticks.tick().await;
                myself.send(message());
            }
        });
    }

    /// Sends a message whenever a watched value has changed.
    pub(super) fn on_change<T: Send + Sync + 'static>(
        &self,
        name: &'static str,
        mut watched: watch::Receiver<T>,
        message: fn() -> M,
    ) {
        let myself = self.clone();
        self.tasks.run_loop(name, async move {
            while watched.changed().await.is_ok() {
                myself.send(message());
            }
        });
    }
}
