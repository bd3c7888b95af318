//! Interrupts the streams that would otherwise stay open for as long as their client wants.
//!
//! # Invariants
//! - Each such stream ends when the node stops. Otherwise the shutdown would wait for its clients.
//! - Each one honours `hasleader`, as in etcd: it ends when the node has a fault.
//! - The code is `Unavailable`. Go's client cancels its watches after `no leader`, and resumes them
//!   after any other text. `no leader` is therefore sent only to clients that set `hasleader`, and
//!   only if it is true.

use std::sync::Arc;

use futures_util::{StreamExt, stream};

use super::context::Context;
use super::failure::Failure;
use super::message::Responses;
use crate::actors::watch::StreamFault;
use crate::service::{EndsOn, FrontEnd};

/// Returns the responses of a stream, followed by an error if it is interrupted.
pub(super) fn interruptible<T: Send + 'static>(
    service: Arc<FrontEnd>,
    context: Context,
    open: impl FnOnce(Context) -> Responses<T>,
) -> Responses<T> {
    let ends_on = if context.needs_leader { EndsOn::AnyFault } else { EndsOn::Stop };
    let fault = service.wait_for_fault(ends_on);
    let failure = Box::pin(async move {
        match fault.await {
            StreamFault::Stopping => Failure::STOPPED,
            _ if !service.has_leader() => Failure::NO_LEADER,
            fault => Failure::resumable(&fault),
        }
    });
    let responses = stream::unfold(Some((open(context), failure)), |state| async {
        let (mut responses, mut failure) = state?;
        let response = tokio::select! {
            biased;
            failure = &mut failure => Err(failure),
            response = responses.next() => response?,
        };
        let rest = response.is_ok().then_some((responses, failure));
        Some((response, rest))
    });
    responses.boxed()
}
