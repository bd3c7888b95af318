//! gRPC's health checks. They need no token.
//!
//! Only the messages are `tonic-health`'s. Its server reports the last status that it was given,
//! whereas a check here asks whether the node can serve a linearizable read now.

use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use tokio::time::sleep;
use tonic::Code;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::{HealthCheckRequest, HealthCheckResponse};

use super::Api;
use super::context::Context;
use super::failure::Failure;
use super::message::{Requests, Responses};
use crate::actors::watch::Trouble;

/// How long the read of a check may take.
pub(super) const READ_MAX: Duration = Duration::from_secs(2);

/// How often a stream looks for a change of the status.
const LOOK_EVERY: Duration = Duration::from_millis(250);

pub(super) async fn check(
    api: &Api,
    _context: &Context,
    request: HealthCheckRequest,
) -> Result<HealthCheckResponse, Failure> {
    if !request.service.is_empty() {
        return Err(Failure::new(Code::NotFound, "unknown service"));
    }
    Ok(response(status(api.service.has_leader() && is_serving(api).await)))
}

/// Returns whether a linearizable read succeeds and the member list has this node's URLs.
pub(super) async fn is_serving(api: &Api) -> bool {
    api.service.await_published(READ_MAX).await && api.service.catch_up(READ_MAX).await
}

/// Sends the present status and every change of it. The last one of a node that stops is
/// `NOT_SERVING`.
pub(super) fn watch(
    api: Arc<Api>,
    _context: Context,
    mut requests: Requests<HealthCheckRequest>,
) -> Responses<HealthCheckResponse> {
    let opened = async move {
        match requests.next().await.unwrap_or_else(|| Ok(HealthCheckRequest::default())) {
            Ok(request) => changes(api, request.service.is_empty()),
            Err(failure) => stream::iter([Err(failure)]).boxed(),
        }
    };
    stream::once(opened).flatten().boxed()
}

/// The statuses of the node, or of a service that is not known: gRPC keeps that stream open too.
fn changes(api: Arc<Api>, is_known: bool) -> Responses<HealthCheckResponse> {
    let start = (api.service.troubles(), api, None);
    let changes = stream::unfold(start, move |(troubles, api, sent)| async move {
        loop {
            let is_ready =
                api.service.has_leader() && api.service.await_published(LOOK_EVERY).await;
            let trouble = *troubles.borrow();
            let present = match is_known {
                true => status(trouble.is_none() && is_ready),
                false => ServingStatus::ServiceUnknown,
            };
            if sent != Some(present) {
                return Some((Ok(response(present)), (troubles, api, Some(present))));
            }
            if trouble == Some(Trouble::Stopping) {
                return None;
            }
            sleep(LOOK_EVERY).await;
        }
    });
    changes.chain(stream::iter([Err(Failure::STOPPED)])).boxed()
}

fn status(is_serving: bool) -> ServingStatus {
    if is_serving { ServingStatus::Serving } else { ServingStatus::NotServing }
}

fn response(status: ServingStatus) -> HealthCheckResponse {
    HealthCheckResponse { status: status.into() }
}
