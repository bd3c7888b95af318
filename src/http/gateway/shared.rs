//! What every handler of the gateway works with.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::response::Response;
use tokio_util::task::TaskTracker;

use super::problem::Problem;
use super::request::Request;
use super::response::ApiResponse;
use super::streams::Streams;
use super::verifier::Verifier;
use crate::budget::Budget;
use crate::rpc::api::{LeaseRequest, LeaseResponse};
use crate::service::FrontEnd;
use crate::types::{Operation, OperationResponse};

/// See the module. One for each gateway.
pub(super) struct Shared {
    pub(super) service: Arc<FrontEnd>,
    pub(super) verifier: Verifier,
    /// A body counts as it arrives. A response counts even beyond the limit, because its work is done.
    pub(super) memory: Budget,
    /// For bodies that arrive before anything of their request is proven.
    pub(super) unproven: Budget,
    pub(super) timeout: Duration,
    pub(super) in_flight: TaskTracker,
    /// One for each watch: some connections are left for everything else.
    pub(super) streams: Arc<Streams>,
    /// Whether the console is served.
    pub(super) console: bool,
}

impl Shared {
    /// Counts a response against the memory limit until the socket has accepted all of it.
    pub(super) fn held(&self, reply: ApiResponse) -> Response {
        let bytes = self.memory.hold(reply.body);
        let mut response = Response::new(Body::from(bytes));
        *response.status_mut() = reply.status;
        *response.headers_mut() = reply.headers;
        response
    }

    /// Keeps leases alive, or tells of them.
    pub(super) async fn lease(
        &self,
        request: &Request,
        question: LeaseRequest,
    ) -> Result<LeaseResponse, Problem> {
        Ok(self.service.lease(request.caller(), question, self.timeout).await?)
    }

    /// Has a write applied once.
    pub(super) async fn write(
        &self,
        request: &Request,
        operation: Operation,
    ) -> Result<OperationResponse, Problem> {
        let written = self.service.write(request.caller(), operation, self.timeout).await?;
        if written.replayed {
            request.note_replayed();
        }
        Ok(written.outcome?)
    }
}
