//! The timer of an actor.

use std::time::Duration;

use ractor::{ActorRef, Message};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{MissedTickBehavior, interval};

/// Sends an actor the same message again and again, until this value is dropped or the actor is
/// gone.
pub(super) struct Timer(JoinHandle<()>);

impl Timer {
    /// Sends the message that `message` makes at once, and then every `period`. Ticks that were
    /// missed are left out.
    pub(super) fn every<M: Message>(
        period: Duration,
        actor: ActorRef<M>,
        message: impl Fn() -> M + Send + 'static,
    ) -> Self {
        Self(tokio::spawn(async move {
            let mut ticks = interval(period);
            ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
            loop {
                ticks.tick().await;
                if actor.send_message(message()).is_err() {
                    return;
                }
            }
        }))
    }

    /// Sends the message that `message` makes whenever a watched value has changed.
    pub(super) fn on_change<T: Send + Sync + 'static, M: Message>(
        mut watched: watch::Receiver<T>,
        actor: ActorRef<M>,
        message: impl Fn() -> M + Send + 'static,
    ) -> Self {
        Self(tokio::spawn(async move {
            while watched.changed().await.is_ok() && actor.send_message(message()).is_ok() {}
        }))
    }
}

impl Drop for Timer {
    fn drop(&mut self) {
        self.0.abort();
    }
}
