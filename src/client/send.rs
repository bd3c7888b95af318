//! One request from the caller to its end: attempts, retries, failover.
//!
//! What must stay true: a write keeps its request id over every attempt, unless the state machine
//! said that its session is gone and no attempt can have been applied; every wait here ends at
//! the caller's deadline; the ticket is returned only when the caller is about to be told.

use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use tarpc::client::RpcError;
use tarpc::context::Context;
use tokio::time::{Instant, sleep, timeout_at};

use super::connection::{Connection, Store, attempt_error};
use super::error::{Error, Failure};
use super::handle::Inner;
use super::retry::{AttemptError, Attempts, Next};
use super::session::Sessions;
use crate::entropy;
use crate::rpc::api::WriteRequest;
use crate::rpc::transport::call_context;
use crate::types::{Operation, OperationResponse, RequestError, RequestId};

/// Told how many keys a delete has written out so far.
pub(super) type Progress = dyn Fn(u64) + Send + Sync;

/// A request under way.
struct UnderWay {
    attempts: Attempts,
    deadline: Instant,
    /// The endpoint of the next attempt.
    endpoint: usize,
    /// How long the next attempt may go unanswered.
    patience: Duration,
}

/// How to go on after a failed attempt.
enum GoOn {
    SameId,
    NewSession,
}

impl Inner {
    /// Applies an operation once. While it is a delete that is being written out, `progress` is
    /// told of it, and the timeout begins anew.
    pub(super) async fn write(
        &self,
        operation: Operation,
        timeout: Duration,
        progress: Option<&Progress>,
    ) -> Result<OperationResponse, Error> {
        let send = |store: Store, context, request_id| {
            let request = WriteRequest { request_id, operation: operation.clone() };
            store.share(context, request)
        };
        let sessions = if operation.may_take_long() { &self.long_sessions } else { &self.sessions };
        self.apply_once(sessions, timeout, progress, send).await
    }

    /// Sends a write under one request id of `sessions` until it is answered.
    pub(super) async fn apply_once<T, F, S>(
        &self,
        sessions: &Sessions,
        timeout: Duration,
        progress: Option<&Progress>,
        send: F,
    ) -> Result<T, Error>
    where
        F: Fn(Store, Context, RequestId) -> S,
        S: Future<Output = Result<Result<T, RequestError>, RpcError>>,
    {
        let mut call = self.call(true, timeout);
        loop {
            let ticket = timeout_at(call.deadline, sessions.begin())
                .await
                .map_err(|_| call.attempts.out_of_time("earlier writes of this client"))?;
            loop {
                // Made when there is a connection: then its node has told the time.
                let attempt = |store, context| {
                    send(store, context, ticket.request_id(self.pool.time_ms(), timeout))
                };
                let error = match self.attempt(&mut call, attempt).await {
                    Ok(response) => return Ok(response),
                    Err(error) => error,
                };
                if let (
                    Some(progress),
                    AttemptError::Refused(RequestError::DeleteUnderWay { deleted, .. }),
                ) = (progress, &error)
                {
                    progress(*deleted);
                    call.deadline = Instant::now() + timeout;
                }
                if let Some(now_ms) = error.session_expired_at() {
                    self.pool.note_time(now_ms);
                    sessions.replace(&ticket);
                }
                match self.after(&mut call, error).await? {
                    GoOn::SameId => {}
                    GoOn::NewSession => break,
                }
            }
        }
    }

    /// Asks something that may be asked again.
    pub(super) async fn read<T, F, S>(&self, timeout: Duration, send: F) -> Result<T, Error>
    where
        F: Fn(Store, Context) -> S,
        S: Future<Output = Result<Result<T, RequestError>, RpcError>>,
    {
        let mut call = self.call(false, timeout);
        loop {
            match self.attempt(&mut call, &send).await {
                Ok(response) => return Ok(response),
                Err(error) => self.after(&mut call, error).await?,
            };
        }
    }

    /// Asks for a change that may be asked for again, and whose outcome may remain unknown.
    pub(super) async fn change<T, F, S>(&self, timeout: Duration, send: F) -> Result<T, Error>
    where
        F: Fn(Store, Context) -> S,
        S: Future<Output = Result<Result<T, RequestError>, RpcError>>,
    {
        let mut call = self.call(true, timeout);
        loop {
            match self.attempt(&mut call, &send).await {
                Ok(response) => return Ok(response),
                Err(error) => self.after(&mut call, error).await?,
            };
        }
    }

    /// Asks one endpoint once.
    pub(super) async fn ask<T, S>(
        &self,
        endpoint: usize,
        timeout: Duration,
        send: impl FnOnce(Store, Context) -> S,
    ) -> Result<T, Error>
    where
        S: Future<Output = Result<Result<T, RequestError>, RpcError>>,
    {
        let now = Instant::now();
        match self.attempt_at(endpoint, now, timeout, now + timeout, send).await {
            Ok(response) => Ok(response),
            Err(error) => match Attempts::new(false, 1).next(error, Duration::ZERO, 0.0) {
                Next::GiveUp(error) => Err(error),
                Next::Retry { .. } | Next::Renew => {
                    let reason = format!("{} gave no answer", self.pool.address(endpoint));
                    Err(Failure::Unavailable { reason }.into())
                }
            },
        }
    }

    fn call(&self, is_write: bool, timeout: Duration) -> UnderWay {
        UnderWay {
            attempts: Attempts::new(is_write, self.pool.len()),
            deadline: Instant::now() + timeout,
            endpoint: self.pool.preferred(),
            patience: self.attempt_timeout,
        }
    }

    async fn attempt<T, S>(
        &self,
        call: &mut UnderWay,
        send: impl FnOnce(Store, Context) -> S,
    ) -> Result<T, AttemptError>
    where
        S: Future<Output = Result<Result<T, RequestError>, RpcError>>,
    {
        let now = Instant::now();
        let remaining = call.deadline.saturating_duration_since(now);
        // With other endpoints to go to, no attempt takes all the time there is.
        let share = if self.pool.len() > 1 { remaining / 2 } else { remaining };
        let patience = call.patience.min(share);
        let result = self.attempt_at(call.endpoint, now, patience, call.deadline, send).await;
        if result.is_err() && Instant::now() >= now + call.patience {
            call.patience = call.patience.saturating_mul(2);
        }
        result
    }

    /// One attempt at one endpoint, begun at `now`, which must be answered within `patience`.
    /// Waiting for room on the connection may last to `deadline`: nothing was sent yet, and other
    /// endpoints have no more room.
    async fn attempt_at<T, S>(
        &self,
        endpoint: usize,
        now: Instant,
        patience: Duration,
        deadline: Instant,
        send: impl FnOnce(Store, Context) -> S,
    ) -> Result<T, AttemptError>
    where
        S: Future<Output = Result<Result<T, RequestError>, RpcError>>,
    {
        let address = self.pool.address(endpoint);
        let connection: Arc<Connection> =
            match timeout_at(now + patience, self.pool.connection(endpoint)).await {
                Ok(Ok(connection)) => connection,
                Ok(Err(reason)) => return Err(AttemptError::NotSent { reason }),
                Err(_) => {
                    let reason = format!("{address}: no connection within {patience:?}");
                    return Err(AttemptError::NotSent { reason });
                }
            };
        let _room = timeout_at(deadline, connection.room()).await.map_err(|_| {
            let reason = format!("{address}: too many requests in flight on this connection");
            AttemptError::NotSent { reason }
        })?;
        if !connection.is_open() {
            // It went while this request waited for room.
            let reason = format!("{address}: the connection was cut");
            return Err(AttemptError::NotSent { reason });
        }
        let sent_at = Instant::now();
        let left = deadline.saturating_duration_since(sent_at).min(patience);
        if left.is_zero() {
            // Nothing is sent that nobody would wait for: the outcome stays certain.
            let reason = format!("{address}: the time was up before it could be asked");
            return Err(AttemptError::NotSent { reason });
        }
        // Pinned, because the future is large: it would be copied into each future around it.
        let sent = pin!(send(Store::of(&connection), call_context(left)));
        match timeout_at(sent_at + left, sent).await {
            Ok(Ok(Ok(response))) => {
                connection.heard();
                Ok(response)
            }
            Ok(Ok(Err(refusal))) => {
                connection.heard();
                self.pool.note_refusal(endpoint);
                Err(AttemptError::Refused(refusal))
            }
            Ok(Err(error)) => Err(attempt_error(address, &error)),
            Err(_) => {
                connection.kept_silent_since(sent_at);
                Err(AttemptError::Lost {
                    reason: format!("{address}: no answer within {patience:?}"),
                })
            }
        }
    }

    /// Decides what follows a failed attempt, and waits as long as that takes.
    async fn after(&self, call: &mut UnderWay, error: AttemptError) -> Result<GoOn, Error> {
        let remaining = call.deadline.saturating_duration_since(Instant::now());
        let left = match &error {
            AttemptError::NotSent { .. } | AttemptError::Lost { .. } => true,
            AttemptError::Unsendable { .. }
            | AttemptError::Unanswerable { .. }
            | AttemptError::Refused(_) => false,
        };
        let next = call.attempts.next(error, remaining, entropy::draw());
        let elsewhere = left || matches!(next, Next::Retry { elsewhere: true, .. });
        if elsewhere {
            // Also when this request gives up: the next one shall not run into the same wall.
            call.endpoint = self.pool.leave(call.endpoint);
        }
        match next {
            Next::Retry { delay, .. } => {
                if !delay.is_zero() {
                    sleep(delay).await;
                }
                if !elsewhere {
                    call.endpoint = self.pool.preferred();
                }
                Ok(GoOn::SameId)
            }
            Next::Renew => Ok(GoOn::NewSession),
            Next::GiveUp(error) => Err(error),
        }
    }
}
