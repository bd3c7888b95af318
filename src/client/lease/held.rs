//! A lease that is kept alive in the background, and says when it is lost.

use std::time::Duration;

use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, sleep_until};

use crate::client::call::Request;
use crate::client::error::{Error, Failure};
use crate::client::handle::Client;
use crate::types::{LeaseId, OperationError};

/// How often a lease is renewed in its time to live.
const RENEWALS: u32 = 3;

/// The wait after a renewal that failed.
const TRY_AGAIN: Duration = Duration::from_millis(100);

/// What [`Leases::hold`](super::Leases::hold) sends.
#[derive(Clone, Copy, Debug)]
pub struct HoldFor {
    pub(super) ttl: Duration,
}

/// A lease that is kept alive until it is released or dropped, which revokes it.
///
/// It counts as lost as soon as the cluster may have expired it: one time to live after the last
/// renewal that succeeded was sent. A process that was frozen learns of it late; what must not be
/// written after that has to be guarded in the store.
#[derive(Debug)]
pub struct HeldLease {
    id: LeaseId,
    /// From then on the cluster may have expired it. Closed when nobody keeps it alive any more.
    until: watch::Receiver<Instant>,
    /// Told that the lease is revoked already; dropped = revoke it.
    release: Option<oneshot::Sender<()>>,
    client: Client,
}

impl HeldLease {
    /// The lease's name, to attach keys to it.
    pub fn id(&self) -> LeaseId {
        self.id
    }

    /// Whether it is still held, as far as is known.
    pub fn is_held(&self) -> bool {
        // The clock is asked, because a process that was frozen may look before its tasks run again.
        self.until.has_changed().is_ok() && Instant::now() < *self.until.borrow()
    }

    /// Waits until the lease is lost.
    pub fn lost(&self) -> impl Future<Output = ()> + Send + 'static {
        let mut until = self.until.clone();
        // An error means that the task has ended: nobody keeps the lease alive.
        async move { drop(until.wait_for(|until| *until <= Instant::now()).await) }
    }

    /// Ends the lease. The keys attached to it are deleted in one revision.
    ///
    /// # Errors
    /// Nobody could be asked in time. The lease then ends by itself.
    pub async fn release(mut self) -> Result<(), Error> {
        let revoked = self.client.leases().revoke(self.id).await;
        if let Some(release) = self.release.take() {
            // With the task gone there is nothing to stop.
            let _ = release.send(());
        }
        match revoked {
            Err(Error::Failed(Failure::Operation(OperationError::LeaseNotFound { .. }))) => Ok(()),
            other => other.map(drop),
        }
    }
}

impl Request for HoldFor {
    type Response = HeldLease;

    #[expect(clippy::disallowed_methods, reason = "a client has no supervisor")]
    async fn send(self, client: &Client, timeout: Duration) -> Result<HeldLease, Error> {
        let sent = Instant::now();
        let granted = client.leases().grant(self.ttl).timeout(timeout).await?;
        let ttl = Duration::from_secs(granted.ttl_seconds);
        let (keeps, until) = watch::channel(sent + ttl);
        let (release, released) = oneshot::channel();
        let keeper = Keeper { client: client.clone(), id: granted.id, ttl, until: sent + ttl };
        tokio::spawn(keeper.keep(keeps, released));
        Ok(HeldLease { id: granted.id, until, release: Some(release), client: client.clone() })
    }
}

/// The task that keeps a lease alive.
struct Keeper {
    client: Client,
    id: LeaseId,
    ttl: Duration,
    /// From then on the cluster may have expired it.
    until: Instant,
}

impl Keeper {
    async fn keep(mut self, keeps: watch::Sender<Instant>, mut released: oneshot::Receiver<()>) {
        let mut next = self.until - self.ttl + self.ttl / RENEWALS;
        loop {
            tokio::select! {
                is_revoked = &mut released => return self.end(is_revoked.is_ok()).await,
                () = sleep_until(next.min(self.until)) => {}
            }
            let sent = Instant::now();
            let left = self.until.saturating_duration_since(sent);
            let renewed = tokio::select! {
                is_revoked = &mut released => return self.end(is_revoked.is_ok()).await,
                renewed = self.client.leases().keep_alive([self.id]).timeout(left) => renewed,
                () = sleep_until(self.until) => Ok(vec![0]),
            };
            match renewed.as_deref() {
                Ok([ttl_seconds]) if *ttl_seconds > 0 => {
                    self.until = sent + Duration::from_secs(*ttl_seconds);
                    keeps.send_replace(self.until);
                    next = sent + self.ttl / RENEWALS;
                }
                Err(_) if Instant::now() < self.until => next = Instant::now() + TRY_AGAIN,
                // Whoever waits for the loss hears of it as `keeps` goes.
                _ => return,
            }
        }
    }

    /// The holder has gone. A lease that cannot be revoked now ends by itself.
    async fn end(self, is_revoked: bool) {
        if !is_revoked {
            let _ = self.client.leases().revoke(self.id).timeout(self.ttl).await;
        }
    }
}
