//! etcd's Watch service. One stream carries many watches.
//!
//! ```text
//!   requests --> WatchStream --> responses
//!                 |       ^
//!   create, cancel|       | updates, one batch at a time
//!                 v       |
//!              service::Watcher
//! ```
//!
//! # Invariants
//! - Responses follow the order of requests, and no event of a watch precedes its `created`
//!   response.
//! - The events of one revision are in one response. If the client allows fragments, nothing else
//!   is sent between the fragments of a response.
//! - A stream stays open after the client closes its sending side.
//! - Events are read from the store only as fast as the client reads them.

mod fragments;
mod stream;

use std::sync::Arc;

use futures_util::StreamExt;
use futures_util::stream::unfold;
use tokio::sync::mpsc;

use super::Api;
use super::context::Context;
use super::message::{Requests, Responses};
use super::wire::etcdserverpb::{WatchRequest, WatchResponse};
use stream::WatchStream;

/// The number of responses that can be queued for the connection.
const QUEUED_RESPONSES_MAX: usize = 1;

/// Serves one stream.
pub(super) fn watch(
    api: Arc<Api>,
    context: Context,
    requests: Requests<WatchRequest>,
) -> Responses<WatchResponse> {
    let (send, receive) = mpsc::channel(QUEUED_RESPONSES_MAX);
    api.service
        .tasks()
        .run_request("etcd-watch", WatchStream::new(api.clone(), context, send).run(requests));
    unfold(receive, async |mut receive| Some((receive.recv().await?, receive))).boxed()
}
