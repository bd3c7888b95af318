//! Console sessions: how their requests are verified, and how they end.
//!
//! A session's ID is checked at every request, including a presigned one, and while a watch is open.

use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;

use super::problem::Problem;
use super::request::Request;
use super::response::ApiResponse;
use super::state::GatewayState;
use crate::auth::console_session::ConsoleSession;
use crate::auth::{KeyLookup, KnownKey, SecretKey};
use crate::service::FrontEnd;

/// How soon an idle watch notices that its session has ended.
const END_POLL: Duration = Duration::from_secs(1);

/// The access keys, and the sessions that are derived from them.
pub(super) struct WithSessions<K>(pub(super) K);

impl<K: KeyLookup> KeyLookup for WithSessions<K> {
    fn find(&self, id: &str) -> Option<KnownKey> {
        match ConsoleSession::parse(id) {
            Some(session) => self.0.find(&session.access_key_id),
            None => self.0.find(id),
        }
    }

    fn secret(&self, id: &str) -> Option<SecretKey> {
        match ConsoleSession::parse(id) {
            Some(session) => Some(session.secret(&self.0.secret(&session.access_key_id)?)),
            None => self.0.secret(id),
        }
    }
}

/// Checks whether the session of a request is still open. A request without a session always passes.
#[derive(Clone)]
pub(super) struct SessionGuard(Option<(ConsoleSession, Arc<FrontEnd>)>);

impl SessionGuard {
    pub(super) fn of(gateway: &GatewayState, request: &Request) -> Self {
        Self(request.session().map(|session| (session, Arc::clone(&gateway.service))))
    }

    pub(super) fn check(&self) -> Result<(), Problem> {
        match &self.0 {
            Some((session, service)) if !service.is_open(session)? => Err(Problem::session_ended()),
            _ => Ok(()),
        }
    }

    /// Completes when the check fails.
    pub(super) async fn ended(&self) -> Problem {
        if self.0.is_none() {
            return std::future::pending().await;
        }
        loop {
            tokio::time::sleep(END_POLL).await;
            if let Err(problem) = self.check() {
                return problem;
            }
        }
    }
}

#[derive(Debug, Serialize)]
struct SignedOutJson {
    /// False for a request that was signed with an access key itself, which stays valid.
    ended: bool,
}

/// `POST /v1/sign-out`
pub(super) async fn sign_out(
    gateway: &GatewayState,
    request: &Request,
) -> Result<ApiResponse, Problem> {
    let session = request.session();
    if let Some(session) = &session {
        Box::pin(gateway.service.sign_out(request.caller(), session, gateway.timeout)).await?;
    }
    ApiResponse::json(&SignedOutJson { ended: session.is_some() })
}
