//! The signal with which a listener shuts down its connections.

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;

/// The sending side. Dropping it stops the connections without a grace period.
#[derive(Debug)]
pub(super) struct StopSender(watch::Sender<Option<Instant>>);

impl StopSender {
    /// Signals every connection to close within `grace`.
    pub(super) fn send(&self, grace: Duration) {
        self.0.send_replace(Some(Instant::now() + grace));
    }
}

/// The receiving side, which each connection has.
#[derive(Clone, Debug)]
pub struct StopSignal(watch::Receiver<Option<Instant>>);

impl StopSignal {
    /// Waits until the listener stops, or its handle is dropped.
    pub async fn requested(&mut self) {
        // An error means that the sender was dropped.
        let _ = self.0.wait_for(Option::is_some).await.map(drop);
    }

    /// Returns the time at which the remaining connections will be closed. Call it after
    /// [`requested`](Self::requested).
    pub fn deadline(&self) -> Instant {
        self.0.borrow().unwrap_or_else(Instant::now)
    }
}

pub(super) fn channel() -> (StopSender, StopSignal) {
    let (sender, receiver) = watch::channel(None);
    (StopSender(sender), StopSignal(receiver))
}
