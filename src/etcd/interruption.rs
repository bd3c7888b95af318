//! Ends the streams that would otherwise last for as long as their client likes.
//!
//! # What must stay true
//! - Each of them ends when the node stops, or the node would wait for its clients.
//! - Each of them honours `hasleader`, as on etcd: it is refused while no leader is known, and ends
//!   when the node is in trouble.
//! - The code is `Unavailable`. After `no leader` Go's client cancels its watches, and after any other
//!   text it resumes them. So `no leader` is said only to those who asked, and only if it is true.

use std::sync::Arc;

use futures_util::{StreamExt, stream};

use super::context::Context;
use super::failure::Failure;
use super::message::Responses;
use crate::actors::watch::Trouble;
use crate::service::{EndsOn, FrontEnd};

/// Returns the responses of a stream, and then why it was interrupted, if it was.
pub(super) fn interruptible<T: Send + 'static>(
    service: Arc<FrontEnd>,
    context: Context,
    open: impl FnOnce(Context) -> Responses<T>,
) -> Responses<T> {
    if context.needs_leader && !service.has_leader() {
        return stream::iter([Err(Failure::NO_LEADER)]).boxed();
    }
    let ends_on = if context.needs_leader { EndsOn::AnyTrouble } else { EndsOn::Stop };
    let trouble = service.trouble(ends_on);
    let failure = Box::pin(async move {
        match trouble.await {
            Trouble::Stopping => Failure::STOPPED,
            _ if !service.has_leader() => Failure::NO_LEADER,
            trouble => Failure::resumable(&trouble),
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
