//! Locks and elections: who was there first has it, and hands it on.
//!
//! Both are one recipe over keys, which etcd's clients follow too, so that they take turns with ours.
//! Whoever wants the lock `jobs` creates the key `jobs/` + the name of a lease of its own. The key that
//! was created first has the lock; everybody else waits for the one key before its own to go. A holder
//! that dies loses its lease, and with it the key. Holders and waiters watch their own key, so they
//! learn at once that somebody deleted it or revoked its lease.
//!
//! A holder may be frozen, and wake after it lost the lock. What it then writes must not get through:
//! the *token* grows from holder to holder, for whatever refuses smaller ones, and
//! [`guard`](Lock::guard) is a condition that fails in the store once the lock is lost.

mod election;

use std::future::pending;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::{sleep, timeout};

use super::call::{Call, Request};
use super::error::{Error, Failure};
use super::handle::{Client, request_timeout};
use super::lease::HeldLease;
use super::txn::Condition;
use crate::types::{Compare, KeyRange, KeyValue, SortOrder, SortTarget, WatchEnd};
pub use election::{Election, Leader, Observer};

/// For how long a lock outlives a holder that died, unless told.
const TTL: Duration = Duration::from_secs(10);

/// How long a waiter that gives up waits for its key to be removed. Removal goes on after that.
const LEAVE_MAX: Duration = Duration::from_secs(2);

/// The wait after the own key could not be watched or read.
const WATCH_AGAIN: Duration = Duration::from_millis(250);

/// Acquires a lock. Returned by [`Client::lock`].
pub type TakeLock = Call<TurnAtLock>;

/// The request type of [`TakeLock`].
#[derive(Clone, Debug)]
pub struct TurnAtLock {
    name: Bytes,
    value: Bytes,
    ttl: Duration,
    wait: Option<Duration>,
}

impl TurnAtLock {
    pub(super) fn new(name: Bytes) -> Self {
        Self { name, value: Bytes::new(), ttl: TTL, wait: None }
    }
}

impl TakeLock {
    /// Sets the TTL: how long the lock stays held after its holder crashes or is partitioned from
    /// the cluster. Default: 10 s.
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.request.ttl = ttl;
        self
    }

    /// Sets the maximum time to wait for the lock. Default: no limit.
    pub fn wait(mut self, wait: Duration) -> Self {
        self.request.wait = Some(wait);
        self
    }

    /// Waits for the lock until `give_up` ends, and then leaves the queue. Dropping the call leaves it
    /// in the background, which a process that exits does not live to see. `still_held` makes the error
    /// for the end of [`wait`](Self::wait).
    #[cfg_attr(not(feature = "cli"), expect(dead_code, reason = "for the command line"))]
    pub(crate) async fn unless<E: From<Error>>(
        self,
        give_up: impl Future<Output = E>,
        still_held: fn(Duration) -> E,
    ) -> Result<Lock, E> {
        let timeout = request_timeout(self.client.inner.timeout, self.timeout);
        self.request.take(&self.client, timeout, give_up, still_held).await
    }
}

/// An acquired lock. Dropping it releases the lock as soon as the cluster is reachable;
/// [`release`](Self::release) waits for the release.
#[derive(Debug)]
pub struct Lock {
    client: Client,
    key: Bytes,
    token: u64,
    lease: HeldLease,
}

impl Lock {
    /// Returns the lock holder's key.
    pub fn key(&self) -> &Bytes {
        &self.key
    }

    /// The fencing token: larger than that of every earlier holder.
    pub fn token(&self) -> u64 {
        self.token
    }

    /// Returns a condition that is true while the lock is held. Use it to fence a transaction's
    /// writes once another client may have acquired the lock.
    pub fn guard(&self) -> Compare {
        Condition::create_revision(self.key.clone()).equals(self.token)
    }

    /// Returns the lock's lease. Keys attached to it are deleted together with the lock.
    pub fn lease(&self) -> &HeldLease {
        &self.lease
    }

    /// Waits until the lock is lost: its lease is lost, or its key was deleted. From then on
    /// [`lease`](Self::lease) is not held either.
    pub fn lost(&self) -> impl Future<Output = ()> + Send + 'static {
        self.lease.lost()
    }

    /// Releases the lock.
    ///
    /// # Errors
    /// As for [`HeldLease::release`].
    pub async fn release(self) -> Result<(), Error> {
        self.lease.release().await
    }
}

impl Request for TurnAtLock {
    type Response = Lock;

    async fn send(self, client: &Client, request_timeout: Duration) -> Result<Lock, Error> {
        let still_held = |wait| {
            let reason = format!("somebody else held the lock for all of {wait:?}");
            Error::from(Failure::Unavailable { reason })
        };
        self.take(client, request_timeout, pending(), still_held).await
    }
}

impl TurnAtLock {
    async fn take<E: From<Error>>(
        self,
        client: &Client,
        request_timeout: Duration,
        give_up: impl Future<Output = E>,
        still_held: fn(Duration) -> E,
    ) -> Result<Lock, E> {
        tokio::pin!(give_up);
        let lease = tokio::select! {
            lease = client.leases().hold(self.ttl).timeout(request_timeout) => lease?,
            error = &mut give_up => return Err(error),
        };
        let turn = tokio::select! {
            turn = self.queue(client, &lease, request_timeout, still_held) => turn,
            () = lease.lost() => Err(Error::from(Failure::LeaseLost).into()),
            error = give_up => Err(error),
        };
        match turn {
            Ok(Place { client, key, token }) => Ok(Lock { client, key, token, lease }),
            Err(error) => {
                // A lease that cannot be revoked expires.
                let _ = timeout(LEAVE_MAX, lease.release()).await;
                Err(error)
            }
        }
    }

    /// Joins the queue, and waits to be its first.
    async fn queue<E: From<Error>>(
        self,
        client: &Client,
        lease: &HeldLease,
        request_timeout: Duration,
        still_held: fn(Duration) -> E,
    ) -> Result<Place, E> {
        let mut key = self.name.to_vec();
        key.push(b'/');
        let prefix = KeyRange::prefix(key.clone());
        key.extend_from_slice(format!("{:x}", lease.id()).as_bytes());
        let key = Bytes::from(key);
        let put = client.put(key.clone(), self.value).lease(lease.id()).timeout(request_timeout);
        // Nobody else has a lease of this name: this put creates the key.
        let place = Place { client: client.clone(), key, token: put.await?.revision };
        lease.lose_with(place.clone().wait_until_lost());
        let turn = place.wait_for_turn(&prefix);
        match self.wait {
            None => turn.await?,
            Some(wait) => timeout(wait, turn).await.map_err(|_elapsed| still_held(wait))??,
        }
        // The answer may have waited through a pause of this process.
        if lease.is_held() { Ok(place) } else { Err(Error::from(Failure::LeaseLost).into()) }
    }
}

/// A place in the queue of a lock: a key, and the revision that created it.
#[derive(Clone)]
struct Place {
    client: Client,
    key: Bytes,
    token: u64,
}

impl Place {
    /// Waits until no key of `prefix` is older than the own one.
    async fn wait_for_turn(&self, prefix: &KeyRange) -> Result<(), Error> {
        while let Some((before, revision)) = self.one_before(prefix).await? {
            self.watch_for_delete(before.key, revision).await?;
        }
        Ok(())
    }

    /// Waits until the own key is deleted. While the cluster cannot say, the lease's time decides.
    async fn wait_until_lost(self) {
        let mut revision = self.token;
        while !matches!(self.watch_for_delete(self.key.clone(), revision).await, Ok(true)) {
            match self.exists_at().await {
                Ok(None) => return,
                Ok(Some(seen)) => revision = seen,
                Err(_) => {}
            }
            sleep(WATCH_AGAIN).await;
        }
    }

    /// The current revision, if the own key is still there.
    async fn exists_at(&self) -> Result<Option<u64>, Error> {
        let response = self.client.range(KeyRange::single(self.key.clone())).keys_only().await?;
        let exists = response.kvs.iter().any(|pair| pair.create_revision == self.token);
        Ok(exists.then_some(response.revision))
    }

    /// The holder's or the waiter's key that was created last before the own one, and the revision
    /// at which it was there. Fails when the own key is gone.
    async fn one_before(&self, prefix: &KeyRange) -> Result<Option<(KeyValue, u64)>, Error> {
        let earlier = self.client.range(prefix.clone()).max_create_revision(self.token);
        let earlier = earlier.sort(SortTarget::CreateRevision, SortOrder::Descending);
        let response = earlier.limit(2).keys_only().skip_count().await?;
        let mut newest_first = response.kvs.into_iter();
        newest_first.next().filter(|own| own.key == self.key).ok_or(Failure::LeaseLost)?;
        Ok(newest_first.next().map(|pair| (pair, response.revision)))
    }

    /// Waits until `key` is deleted after `revision`. False = that history is compacted: read again.
    async fn watch_for_delete(&self, key: Bytes, revision: u64) -> Result<bool, Error> {
        let watch = self.client.watch(KeyRange::single(key)).skip_puts();
        let gone = async { watch.from_revision(revision + 1).await?.next().await };
        match gone.await {
            Ok(changes) => Ok(!changes.events.is_empty()),
            Err(Error::Failed(Failure::WatchEnded(WatchEnd::Compacted { .. }))) => Ok(false),
            Err(error) => Err(error),
        }
    }
}
