//! The origin of a standalone request.

use std::borrow::Cow;
use std::net::SocketAddr;

use super::load::UserAgent;
use crate::auth::console_session::ConsoleSession;
use crate::auth::{AmzDate, Verified};
use crate::rpc::transport::SessionUser;
use crate::types::SignedRequest;

/// The origin of one request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Caller {
    /// The user that signed the request; none without authentication.
    pub user: Option<SessionUser>,
    /// The address from which it came.
    pub remote: SocketAddr,
    /// The ID of the request in the audit log.
    pub request_id: u128,
    /// Identifies the request when it is sent again; none without authentication.
    pub signed: Option<SignedRequest>,
    pub(crate) agent: UserAgent,
}

impl Caller {
    /// Returns the name whose connection quota the caller uses: the user, or the IP address without
    /// authentication.
    pub fn quota_owner(&self) -> Cow<'_, str> {
        match &self.user {
            Some(user) => Cow::Borrowed(&user.principal.0),
            None => Cow::Owned(self.remote.ip().to_string()),
        }
    }

    /// Returns the caller's access key ID, or its IP address without authentication.
    pub fn credential(&self) -> Cow<'_, str> {
        match &self.user {
            Some(user) => Cow::Borrowed(&user.access_key_id),
            None => self.quota_owner(),
        }
    }

    /// Returns the caller of a verified request. The signature serves as the request ID for
    /// deduplication.
    pub(crate) fn of(
        verified: &Verified,
        now: AmzDate,
        remote: SocketAddr,
        request_id: u128,
        agent: UserAgent,
    ) -> Self {
        let by = verified.by();
        // A console session has the restrictions of its access key, and ends with it.
        let access_key_id = match ConsoleSession::parse(by.access_key_id()) {
            Some(session) => session.access_key_id,
            None => by.access_key_id().to_owned(),
        };
        let user = SessionUser { principal: by.principal().clone(), access_key_id };
        let valid_seconds = verified.good_until_seconds().saturating_sub(now.unix_seconds());
        let signed = SignedRequest {
            signature: verified.signature().0,
            dated_seconds: verified.date().unix_seconds(),
            window_ms: valid_seconds * 1_000,
        };
        Self { user: Some(user), remote, request_id, signed: Some(signed), agent }
    }
}
