//! What the generator needs of a store.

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
pub(crate) trait Answer<T, E>: Future<Output = Result<T, E>> + Send {}

impl<T, E, F: Future<Output = Result<T, E>> + Send> Answer<T, E> for F {}

/// The client of a store, connected. The methods from `range` on fail unless they are implemented.
pub(crate) trait Driver: Send + Sync + 'static {
    /// Whether [`put`](Self::put) can store a key that does not exist.
    const PUT_CREATES: bool = true;

    type Error: Send + 'static;
    type Progress: Progress;
    /// The leases of one client, and what renews them.
    type Holder: Send;

    /// The generator's own failure as an error of the driver.
    fn error(fault: Fault) -> Self::Error;

    /// The name under which an error is counted.
    fn kind(error: &Self::Error) -> Cow<'static, str>;

    /// Whether every further operation would end the same way.
    fn is_hopeless(_error: &Self::Error) -> bool {
        false
    }

    /// Stores a value. Answers the revision.
    fn put(&self, key: Bytes, value: Bytes) -> impl Answer<u64, Self::Error>;

    /// Stores a key that may not exist yet.
    fn create(&self, key: Bytes, value: Bytes) -> impl Answer<(), Self::Error> {
        async move { self.put(key, value).await.map(|_| ()) }
    }

    fn get(&self, key: Bytes, serializable: bool) -> impl Answer<(), Self::Error>;

    fn contains(&self, key: Bytes) -> impl Answer<bool, Self::Error>;

    fn range(
        &self,
        _from: Bytes,
        _pairs: u64,
        _serializable: bool,
    ) -> impl Answer<(), Self::Error> {
        ready(Err(Self::error(Fault::Unsupported)))
    }

    /// Puts if a compare holds, and reads the key back.
    fn txn(&self, _key: Bytes, _value: Bytes) -> impl Answer<(), Self::Error> {
        ready(Err(Self::error(Fault::Unsupported)))
    }

    /// Grants a lease, and attaches the key and value if they are given. Answers its ID.
    fn grant(
        &self,
        _ttl: Duration,
        _pair: Option<(Bytes, Bytes)>,
    ) -> impl Answer<i64, Self::Error> {
        ready(Err(Self::error(Fault::Unsupported)))
    }

    /// Makes leases those of one client.
    fn hold(&self, _ids: Vec<i64>) -> impl Answer<Self::Holder, Self::Error> {
        ready(Err(Self::error(Fault::Unsupported)))
    }

    /// Renews every lease of a client. A lease that has expired is an error.
    fn keep_alive(&self, _holder: &mut Self::Holder) -> impl Answer<(), Self::Error> {
        ready(Err(Self::error(Fault::Unsupported)))
    }

    /// Opens the watches of the plan. Answers the tasks that read them, one for each watch.
    fn watch(&self, _plan: &Plan, _observer: &Observer) -> impl Answer<JoinSet<()>, Self::Error> {
        ready(Err(Self::error(Fault::Unsupported)))
    }

    /// The current revision of the store.
    fn revision(&self) -> impl Answer<u64, Self::Error> {
        ready(Err(Self::error(Fault::Unsupported)))
    }

    /// Watches all keys of the benchmark, from where and for as long as the replay says.
    fn replay(&self, _replay: &mut Replay) -> impl Answer<(), Self::Error> {
        ready(Err(Self::error(Fault::Unsupported)))
    }
}

/// Reports on standard error how far a phase has come.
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
    /// The events of a put did not come in time.
    NoEvent,
    Unsupported,
}

impl fmt::Display for Fault {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Busy => write!(formatter, "every client is busy"),
            Self::NoEvent => write!(formatter, "no event came within {EVENTS_TIMEOUT:?}"),
            Self::Unsupported => write!(formatter, "the workload is not supported for this store"),
        }
    }
}
