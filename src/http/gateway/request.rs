//! A request that the verifier has accepted.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;

use super::preconditions::Preconditions;
use crate::auth::console_session::ConsoleSession;
use crate::auth::{Target, Verified};
use crate::budget::Reservation;
use crate::service::{Caller, UserAgent};

/// A request that may be dispatched. Only the verifier creates one.
#[derive(Debug)]
pub(super) struct Request {
    content: Content,
    caller: Caller,
    preconditions: Preconditions,
    /// Whether its response is that of an earlier attempt.
    replayed: AtomicBool,
    _held: Reservation,
}

/// The address of a request's sender, and the ID of the request.
#[derive(Clone, Copy, Debug)]
pub(super) struct Origin {
    pub(super) remote: SocketAddr,
    pub(super) request_id: u128,
    pub(super) agent: UserAgent,
}

#[derive(Debug)]
enum Content {
    /// What the verifier returned.
    Verified(Verified),
    /// On a node without authentication.
    Open { method: String, target: Target, body: Bytes },
}

impl Request {
    pub(super) fn verified(
        verified: Verified,
        caller: Caller,
        preconditions: Preconditions,
        held: Reservation,
    ) -> Self {
        Self {
            content: Content::Verified(verified),
            caller,
            preconditions,
            replayed: AtomicBool::new(false),
            _held: held,
        }
    }

    pub(super) fn unauthenticated(
        method: String,
        target: Target,
        body: Bytes,
        preconditions: Preconditions,
        origin: Origin,
        held: Reservation,
    ) -> Self {
        let Origin { remote, request_id, agent } = origin;
        Self {
            content: Content::Open { method, target, body },
            caller: Caller { user: None, remote, request_id, signed: None, agent },
            preconditions,
            replayed: AtomicBool::new(false),
            _held: held,
        }
    }

    /// Returns the caller.
    pub(super) fn caller(&self) -> Caller {
        self.caller.clone()
    }

    /// Returns the console session that signed it, if one did.
    pub(super) fn session(&self) -> Option<ConsoleSession> {
        match &self.content {
            Content::Verified(verified) => ConsoleSession::parse(verified.by().access_key_id()),
            Content::Open { .. } => None,
        }
    }

    /// Records that the response is that of an earlier attempt.
    pub(super) fn note_replayed(&self) {
        self.replayed.store(true, Ordering::Relaxed);
    }

    pub(super) fn is_replayed(&self) -> bool {
        self.replayed.load(Ordering::Relaxed)
    }

    pub(super) fn method(&self) -> &str {
        match &self.content {
            Content::Verified(verified) => verified.method(),
            Content::Open { method, .. } => method,
        }
    }

    pub(super) fn target(&self) -> &Target {
        match &self.content {
            Content::Verified(verified) => verified.target(),
            Content::Open { target, .. } => target,
        }
    }

    pub(super) fn body(&self) -> &Bytes {
        match &self.content {
            Content::Verified(verified) => verified.body(),
            Content::Open { body, .. } => body,
        }
    }

    /// Returns its `If-Match` and `If-None-Match` headers.
    pub(super) fn preconditions(&self) -> &Preconditions {
        &self.preconditions
    }
}
