//! On whose behalf requests are made, and what that user may do.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Instant;

use super::audit::change::{action_name, target};
use super::backend::Backend;
use super::{AuditCaller, AuditRecord, Decision};
use crate::access::Action;
use crate::actors::Credential;
use crate::auth::TRUSTED_ID;
use crate::rpc::transport::SessionUser;
use crate::telemetry::{SlowLog, SlowPart};
use crate::types::import::{IN_PROGRESS, is_held_back};
use crate::types::{AccessTables, Principal, RequestError, RequestId, RequestName};

/// A user at the other end of a connection, or the one that signed a request.
pub(super) struct Asker {
    principal: Principal,
    /// The access key that signs its requests; none without authentication.
    access_key_id: Option<String>,
    caller: Arc<AuditCaller>,
    origin: Origin,
}

/// How a caller's requests arrive.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Origin {
    /// Over a connection of the native protocol.
    Connection,
    /// As a single request to the HTTP or etcd front end.
    FrontEnd {
        /// The ID that audit lines show when the request has none of its own.
        line_id: RequestId,
    },
}

impl Asker {
    pub(super) fn new(
        user: Option<SessionUser>,
        remote: Option<SocketAddr>,
        origin: Origin,
    ) -> Self {
        let (principal, access_key_id) = match user {
            Some(SessionUser { principal, access_key_id }) => (principal, Some(access_key_id)),
            None => (Principal::anyone(), None),
        };
        let trusted = access_key_id.as_deref().and_then(|id| id.strip_prefix(TRUSTED_ID));
        let caller = Arc::new(AuditCaller {
            access_key_id: access_key_id.clone().unwrap_or_default(),
            user: trusted.unwrap_or(&principal.0).to_owned(),
            peer: remote,
        });
        Self { principal, access_key_id, caller, origin }
    }

    pub(super) fn principal(&self) -> &Principal {
        &self.principal
    }

    pub(super) fn access_key_id(&self) -> Option<&str> {
        self.access_key_id.as_deref()
    }

    fn credential(&self) -> Option<Credential<'_>> {
        let from = self.caller.peer.map(|peer| peer.ip());
        self.access_key_id().map(|access_key_id| Credential { access_key_id, from })
    }

    /// Authorises an action and returns the revision of the access tables that it was checked
    /// against. Records a refusal.
    pub(super) fn decide(
        &self,
        backend: &Backend,
        request_id: Option<RequestId>,
        action: Action<'_>,
    ) -> Result<u64, RequestError> {
        let decided = backend.auth.authorise(&self.principal, self.credential(), action);
        let revision = decided.map_err(|denial| {
            let refused = Decision::Refused(denial.name());
            backend.audit.record(self.record(request_id, action, refused, ""));
            RequestError::from(denial)
        })?;
        if backend.auth.is_importing() {
            // The published view may lag behind the step that ended the import.
            self.refuse_during_import(backend, &backend.raft.access(), action)?;
        }
        Ok(revision)
    }

    fn line_id(&self) -> Option<RequestId> {
        match self.origin {
            Origin::Connection => None,
            Origin::FrontEnd { line_id } => Some(line_id),
        }
    }

    /// Keeps a half-imported store from everybody but an administrator's native client, which may
    /// read it.
    fn refuse_during_import(
        &self,
        backend: &Backend,
        tables: &AccessTables,
        action: Action<'_>,
    ) -> Result<(), RequestError> {
        let is_refused = tables.is_importing()
            && match action {
                Action::Operation(operation) => is_held_back(operation),
                Action::Range(_) | Action::ReadTxn(_) | Action::Snapshot => {
                    self.origin != Origin::Connection || !self.may(backend, Action::Snapshot)
                }
                _ => false,
            };
        if is_refused {
            return Err(RequestError::Refused { reason: IN_PROGRESS.to_owned() });
        }
        Ok(())
    }

    /// Authorises a read again if users, roles or keys have changed between `decided_by`, their
    /// revision when it was first authorised, and `tables`, as they are in what it reads.
    pub(super) fn decide_again(
        &self,
        backend: &Backend,
        decided_by: u64,
        tables: &Arc<AccessTables>,
        action: Action<'_>,
    ) -> Result<(), RequestError> {
        if tables.revision <= decided_by {
            return Ok(());
        }
        let decided = backend.auth.authorise_at(tables, &self.principal, self.credential(), action);
        decided.map_err(|denial| {
            backend.audit.record(self.record(None, action, Decision::Refused("revoked"), ""));
            RequestError::from(denial)
        })?;
        self.refuse_during_import(backend, tables, action)
    }

    /// Whether the user may do something. Not audited: nothing is refused.
    pub(super) fn may(&self, backend: &Backend, action: Action<'_>) -> bool {
        backend.auth.authorise(&self.principal, self.credential(), action).is_ok()
    }

    /// Logs a request that took long, with two ids: the one that its client and the audit log know, and the
    /// one that the replicated log knows.
    pub(super) fn log_if_slow(
        &self,
        slow: &SlowLog,
        began: Instant,
        what: &str,
        (request_id, name): (Option<RequestId>, Option<RequestName>),
    ) {
        let Some(took) = slow.is_slow(began) else { return };
        let id = request_id.or(self.line_id()).map_or_else(String::new, |id| id.to_string());
        let user = &self.principal.0;
        let part = SlowPart { name: what, trace: name, is_whole: true, took };
        slow.write(part, format_args!("user={user:?} request_id={id}"));
    }

    /// Begins an audit line.
    pub(super) fn record(
        &self,
        request_id: Option<RequestId>,
        action: Action<'_>,
        decision: Decision,
        outcome: &'static str,
    ) -> AuditRecord {
        AuditRecord {
            caller: Arc::clone(&self.caller),
            request_id: request_id.or(self.line_id()),
            action: action_name(action),
            target: target(action),
            decision,
            outcome,
            revision: 0,
        }
    }
}

/// A user whose read was authorised.
#[derive(Clone)]
pub(super) struct Reader {
    pub(super) asker: Arc<Asker>,
    /// The revision of the access tables by which it was authorised.
    pub(super) auth_revision: u64,
}
