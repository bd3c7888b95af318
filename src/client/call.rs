//! A call: one request of the client, its options, and the way to send it.
//!
//! Every verb of the client returns a [`Call`]. What differs between them is the [`Request`]
//! inside: it says what is sent and what comes back. To add a group of verbs:
//!
//! 1. In a file of its own, write the group: a struct that holds a [`Client`], and a method for
//!    each verb that returns `Call::new(&self.client, request)`.
//! 2. Implement [`Request`] for each request, by one of the three ways to send: `Inner::read` for
//!    what may be asked again, `Inner::apply_once` for a write that must be applied once, and
//!    `Inner::change` for a change that does no harm when it is done twice.
//! 3. Options of one verb are methods in an `impl Call<TheRequest>`.
//! 4. Add the module and its exports to `mod.rs`, and the method of [`Client`] that returns the group
//!    to `verbs.rs`.

use std::fmt::Debug;
use std::future::{Future, IntoFuture};
use std::pin::Pin;
use std::time::Duration;

use super::error::Error;
use super::handle::{Client, request_timeout};

/// The future of a call.
pub type Sending<T> = Pin<Box<dyn Future<Output = Result<T, Error>> + Send>>;

/// A request that a [`Call`] can send. Implemented by the request types of this module.
pub trait Request: Send + 'static {
    /// The response type.
    type Response: Send + 'static;

    /// Sends the request, retrying where safe, until a response arrives or `timeout` expires.
    fn send(
        self,
        client: &Client,
        timeout: Duration,
    ) -> impl Future<Output = Result<Self::Response, Error>> + Send;
}

/// A client request. Nothing is sent until it is awaited.
#[derive(Clone, Debug)]
#[must_use = "a request is sent by awaiting it"]
pub struct Call<R> {
    pub(super) client: Client,
    pub(super) request: R,
    pub(super) timeout: Option<Duration>,
}

impl<R: Request> Call<R> {
    pub(super) fn new(client: &Client, request: R) -> Self {
        Self { client: client.clone(), request, timeout: None }
    }

    /// Sets the timeout of this request, including retries. For paginated reads it applies to each
    /// page. Default: the client's timeout.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = Some(timeout);
        self
    }
}

impl<R: Request> IntoFuture for Call<R> {
    type Output = Result<R::Response, Error>;
    type IntoFuture = Sending<R::Response>;

    fn into_future(self) -> Self::IntoFuture {
        let Self { client, request, timeout } = self;
        Box::pin(async move {
            let timeout = request_timeout(client.inner.timeout, timeout);
            request.send(&client, timeout).await
        })
    }
}

/// The error of a response that belongs to another request.
pub(super) fn unexpected(response: &impl Debug) -> Error {
    let reason = format!("the node answered {response:?}, which is not what was asked");
    Error::Unknown { reason }
}
