//! A call: one client request with its options.
//!
//! Every operation of the client returns a [`Call`]. The [`Request`] inside it defines what is sent
//! and what is returned. To add a group of operations:
//!
//! 1. In a new file, write a struct that holds a [`Client`]. Give it a method for each operation
//!    that returns `Call::new(&self.client, request)`.
//! 2. Implement [`Request`] for each request. Use `Inner::read` for a read, `Inner::apply_once` for
//!    a write that must be deduplicated, and `Inner::change` for an idempotent change.
//! 3. Add the options of an operation as methods in `impl Call<TheRequest>`.
//! 4. Add the module and its exports to `mod.rs`. Add the method of [`Client`] that returns the
//!    group to `operations.rs`.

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

/// Returns the error for a response whose type does not match the request.
pub(super) fn unexpected(response: &impl Debug) -> Error {
    let reason = format!("unexpected response from the node: {response:?}");
    Error::Unknown { reason }
}
