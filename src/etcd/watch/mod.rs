//! Watches: one stream carries many.
//!
//! ```text
//!   requests --> Conversation --> responses
//!                 |       ^
//!      create, end|       | updates, one batch at a time
//!                 v       |
//!              service::Watcher
//! ```
//!
//! # What must stay true
//! - Requests are answered in order, and no event of a watch comes before it was said to be created.
//! - The events of one revision are in one response. If the client takes fragments, nothing else is
//!   sent between those of a response.
//! - A stream goes on when the client says that it will ask for nothing more.
//! - What a client does not read is not read from the store either.

mod conversation;
mod fragments;

use std::sync::Arc;

use futures_util::StreamExt;
use futures_util::stream::unfold;
use tokio::sync::mpsc;

use super::Api;
use super::context::Context;
use super::message::{Requests, Responses};
use super::wire::etcdserverpb::{WatchRequest, WatchResponse};
use conversation::Conversation;

/// Responses that wait for the connection to take them.
const WAITING_MAX: usize = 1;

/// Serves one stream.
pub(super) fn watch(
    api: Arc<Api>,
    context: Context,
    requests: Requests<WatchRequest>,
) -> Responses<WatchResponse> {
    let (send, receive) = mpsc::channel(WAITING_MAX);
    api.service
        .tasks()
        .run_request("etcd-watch", Conversation::new(api.clone(), context, send).hold(requests));
    unfold(receive, async |mut receive| Some((receive.recv().await?, receive))).boxed()
}
