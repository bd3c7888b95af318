//! The interface between the load generator and a store.

use std::borrow::Cow;
use std::fmt;
use std::future::ready;
use std::time::Duration;

use bytes::Bytes;
use tokio::task::JoinSet;

use super::plan::Plan;
use super::replay::Replay;
use super::watches::{EVENTS_TIMEOUT, Observer};

/// The future of a request.
pub(crate) trait ResultFuture<T, E>: Future<Output = Result<T, E>> + Send {}

impl<T, E, F: Future<Output = Result<T, E>> + Send> ResultFuture<T, E> for F {}

/// A connected client of a store. The methods from `range` onwards are optional, and fail by
/// default.
pub(crate) trait Driver: Send + Sync + 'static {
    /// Whether [`put`](Self::put) can store a key that does not exist.
    const PUT_CREATES: bool = true;

    type Error: Send + 'static;
    type Progress: Progress;
    /// The leases of one client, with the state needed to renew them.
    type Holder: Send;

    /// Converts a failure of the generator into the driver's error type.
    fn error(fault: Fault) -> Self::Error;

    /// Returns the label under which an error is counted.
    fn kind(error: &Self::Error) -> Cow<'static, str>;

    /// Returns whether every further operation would fail in the same way.
    fn is_hopeless(_error: &Self::Error) -> bool {
        false
    }

    /// Stores a value and returns the revision.
    fn put(&self, key: Bytes, value: Bytes) -> impl ResultFuture<u64, Self::Error>;

    /// Stores a key that may not exist yet.
    fn create(&self, key: Bytes, value: Bytes) -> impl ResultFuture<(), Self::Error> {
        async move { self.put(key, value).await.map(|_| ()) }
    }

    fn get(&self, key: Bytes, serializable: bool) -> impl ResultFuture<(), Self::Error>;

    fn contains(&self, key: Bytes) -> impl ResultFuture<bool, Self::Error>;

    fn range(
        &self,
        _from: Bytes,
        _pairs: u64,
        _serializable: bool,
    ) -> impl ResultFuture<(), Self::Error> {
        ready(Err(Self::error(Fault::Unsupported)))
    }

    /// Puts if a compare holds, and reads the key back.
    fn txn(&self, _key: Bytes, _value: Bytes) -> impl ResultFuture<(), Self::Error> {
        ready(Err(Self::error(Fault::Unsupported)))
    }

    /// Grants a lease, attaches the key and value if they are given, and returns the lease ID.
    fn grant(
        &self,
        _ttl: Duration,
        _pair: Option<(Bytes, Bytes)>,
    ) -> impl ResultFuture<i64, Self::Error> {
        ready(Err(Self::error(Fault::Unsupported)))
    }

    /// Assigns leases to one client.
    fn hold(&self, _ids: Vec<i64>) -> impl ResultFuture<Self::Holder, Self::Error> {
        ready(Err(Self::error(Fault::Unsupported)))
    }

    /// Renews every lease of a client. A lease that has expired is an error.
    fn keep_alive(&self, _holder: &mut Self::Holder) -> impl ResultFuture<(), Self::Error> {
        ready(Err(Self::error(Fault::Unsupported)))
    }

    /// Opens the watches of the plan, and returns one reader task per watch.
    fn watch(
        &self,
        _plan: &Plan,
        _observer: &Observer,
    ) -> impl ResultFuture<JoinSet<()>, Self::Error> {
        ready(Err(Self::error(Fault::Unsupported)))
    }

    /// Returns the current revision of the store.
    fn revision(&self) -> impl ResultFuture<u64, Self::Error> {
        ready(Err(Self::error(Fault::Unsupported)))
    }

    /// Watches all benchmark keys from the replay's first revision until the replay is complete.
    fn replay(&self, _replay: &mut Replay) -> impl ResultFuture<(), Self::Error> {
        ready(Err(Self::error(Fault::Unsupported)))
    }
}

/// Reports the progress of a phase on standard error.
pub(crate) trait Progress {
    fn start(what: &'static str, total: Option<u64>) -> Self;
    fn advance(&mut self, more: u64);
    fn set(&mut self, done: u64);
    fn finish(self);
}

/// Why the generator itself failed an operation.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Fault {
    /// The leases of every client are being renewed.
    Busy,
    /// The events of a put did not arrive in time.
    NoEvent,
    Unsupported,
}

impl fmt::Display for Fault {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Busy => write!(formatter, "every client is busy"),
            Self::NoEvent => write!(formatter, "no event arrived within {EVENTS_TIMEOUT:?}"),
            Self::Unsupported => write!(formatter, "the workload is not supported for this store"),
        }
    }
}
