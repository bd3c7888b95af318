//! gRPC's health checks. They need no token.
//!
//! Only the messages are `tonic-health`'s. Its server reports the last status that it was given,
//! whereas a check here asks whether there is a leader now.

use std::sync::Arc;

use futures_util::{StreamExt, stream};
use tonic::Code;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::{HealthCheckRequest, HealthCheckResponse};

use super::Api;
use super::context::Context;
use super::failure::Failure;
use super::message::{Requests, Responses};

pub(super) async fn check(
    api: &Api,
    _context: &Context,
    request: HealthCheckRequest,
) -> Result<HealthCheckResponse, Failure> {
    if !request.service.is_empty() {
        return Err(Failure::new(Code::NotFound, "unknown service"));
    }
    let status = match api.service.has_leader() {
        true => ServingStatus::Serving,
        false => ServingStatus::NotServing,
    };
    Ok(HealthCheckResponse { status: status.into() })
}

/// Tells the present status and then waits: whoever wants to know more asks again.
pub(super) fn watch(
    api: Arc<Api>,
    context: Context,
    mut requests: Requests<HealthCheckRequest>,
) -> Responses<HealthCheckResponse> {
    let first = async move {
        let request = requests.next().await.unwrap_or_else(|| Ok(HealthCheckRequest::default()))?;
        check(&api, &context, request).await
    };
    stream::once(first).chain(stream::pending()).boxed()
}
