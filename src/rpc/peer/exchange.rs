//! Sends one call and waits for its response, but not on a connection that is dead (see `life`).

use std::future::Future;
use std::panic::AssertUnwindSafe;
use std::time::Duration;

use futures_util::FutureExt;
use tarpc::client::RpcError;
use tarpc::context::Context;
use tokio::time::error::Elapsed;
use tokio::time::{Instant, timeout, timeout_at};

use super::calls::{PeerCallError, PeerConnection};
use super::dialer::Link;
use super::messages::PeerClient;
use crate::rpc::transport::call_context;
use crate::types::RequestError;

/// Timers are this coarse.
const ROUNDING: Duration = Duration::from_millis(2);
/// How much longer than the longest round trip the test of a connection may take.
const TEST_MARGIN: Duration = Duration::from_millis(100);

impl PeerConnection {
    /// Waits for `call` until `deadline`, but gives up earlier when the connection appears to be
    /// dead.
    async fn response<T>(
        &self,
        link: &Link,
        mut call: impl Future<Output = T> + Unpin,
        deadline: Instant,
    ) -> Result<Result<T, Elapsed>, PeerCallError> {
        let limit = self.link.round_trip().limit();
        // Only a leader measures round trips, so `limit` may be shorter than one.
        let test_limit = limit.max(self.round_trip_max() + TEST_MARGIN);
        loop {
            let look_at = Instant::now() + limit;
            if look_at >= deadline {
                break;
            }
            if let Ok(response) = timeout_at(look_at, &mut call).await {
                return Ok(Ok(response));
            }
            if link.is_closed() && link.life().is_retired() {
                return Err(nothing_heard());
            }
            if !link.life().is_silent_for(limit + link.life().transfer_time()) {
                continue;
            }
            let Some(asking) = link.life().begin_asking() else { continue };
            tokio::select! {
                biased;
                response = &mut call => {
                    asking.asked(true);
                    return Ok(Ok(response));
                }
                lives = Box::pin(shows_life(link, test_limit)) => {
                    asking.asked(lives);
                    if !lives {
                        return Err(nothing_heard());
                    }
                }
            }
        }
        let started = Instant::now();
        let response = timeout_at(deadline, &mut call).await;
        let waited = started.elapsed();
        // The time limit of an append already is the usual limit, so a timeout itself is the sign
        // of silence.
        if response.is_err() && waited + ROUNDING >= limit && link.life().is_silent_for(waited) {
            link.life().retire();
        }
        Ok(response)
    }

    /// Makes a call whose request or response has about `bytes`.
    pub(super) async fn exchange<T, E, Sent>(
        &self,
        bytes: usize,
        deadline: Instant,
        send: impl FnOnce(PeerClient, Context) -> Sent,
    ) -> Result<T, PeerCallError>
    where
        Sent: Future<Output = Result<Result<T, E>, RpcError>>,
        PeerCallError: From<E>,
    {
        let unreachable = |reason: &str| PeerCallError::Unreachable { reason: reason.to_owned() };
        let Some(_place) = self.link.place(deadline).await else {
            return Err(unreachable("too many calls are in flight"));
        };
        let link = self.link.link(deadline).await.map_err(|reason| unreachable(&reason))?;
        let left = deadline.saturating_duration_since(Instant::now());
        if left.is_zero() {
            return Err(unreachable("no connection in time"));
        }
        // tarpc panics when the response belongs to another method. That is the peer's error, not
        // ours.
        let call = send(link.client.clone(), call_context(left));
        // Boxed, because the future is large and every caller would need room for it.
        let call = Box::pin(AssertUnwindSafe(call).catch_unwind());
        let _carried = link.life().carry(bytes);
        let answered = self.response(&link, call, deadline).await?.map(|answered| {
            link.life().heard();
            answered.map_err(|_panic| PeerCallError::Lost {
                reason: "the peer answered something else".into(),
            })
        });
        match answered {
            Ok(Err(another)) => Err(another),
            Ok(Ok(Ok(response))) => response.map_err(PeerCallError::from),
            // tarpc returns this error only for a message that it could not encode into a frame.
            Ok(Ok(Err(RpcError::Send(error)))) => Err(unreachable(&error.to_string())),
            Ok(Ok(Err(RpcError::Server(error))))
                if error.kind == std::io::ErrorKind::Unsupported =>
            {
                Err(PeerCallError::Request(RequestError::Refused { reason: error.detail }))
            }
            Ok(Ok(Err(error))) => Err(PeerCallError::Lost { reason: reason_of(&error) }),
            Err(_elapsed) => Err(PeerCallError::Lost { reason: "no answer in time".into() }),
        }
    }
}

/// Returns whether the peer responds to a call that takes it no time.
async fn shows_life(link: &Link, limit: Duration) -> bool {
    timeout(limit, link.client.status(call_context(limit))).await.is_ok_and(|said| said.is_ok())
}

/// The connection is retired.
fn nothing_heard() -> PeerCallError {
    PeerCallError::Lost { reason: "nothing is heard on its connection any more".into() }
}

/// Formats an error and its causes in one line.
fn reason_of(error: &RpcError) -> String {
    let mut reason = error.to_string();
    let mut source = std::error::Error::source(error);
    while let Some(cause) = source {
        reason = format!("{reason}: {cause}");
        source = cause.source();
    }
    reason
}
