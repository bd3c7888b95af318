//! Changes to access control and to the membership that arrive as standalone requests.
//!
//! # Invariants
//! A signed change is applied only once, even if an attacker replays it. That matters because the
//! change may have been reverted since.
//!
//! For a write to keys, the state stores the response under the signature, and a replay gets that
//! response. Administrative changes do not carry a signature into the log. After such a change, an
//! empty write therefore records its signature, and a replay is refused.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::attempts::Attempts;
use super::caller::Caller;
use super::front_end::FrontEnd;
use super::session::Session;
use crate::access::Action;
use crate::machine::StateView as _;
use crate::rpc::sizes::WireSize as _;
use crate::types::{
    AccessRequest, AccessResponse, ClusterRequest, ClusterResponse, LogOperation, Member,
    Operation, OperationError, RequestError, RequestId, SignedRequest, StoreRegistry, TxnRequest,
};

impl FrontEnd {
    /// Queries or changes the membership.
    ///
    /// # Errors
    /// As for [`Session::cluster`].
    pub async fn cluster(
        &self,
        caller: Caller,
        request: ClusterRequest,
        within: Duration,
    ) -> Result<ClusterResponse, RequestError> {
        let (bytes, signed) = (request.wire_bytes(), caller.signed);
        let session = self.session(caller);
        let work = async |deadline| {
            let changes = Action::Cluster(&request).is_mutation();
            let signed = signed.filter(|_| changes);
            session.refuse_replayed(signed, deadline).await?;
            let response = session.cluster(request, deadline).await?;
            session.record_signature(signed, deadline).await;
            Ok(response)
        };
        self.run(&session, self.calls.cluster, bytes, within, work).await
    }

    /// Lists or changes users, roles and access keys. This node assigns the request ID and passes
    /// it to `request`. A change is retried as in [`write_until_known`](Self::write_until_known).
    ///
    /// # Errors
    /// As for [`Session::access`].
    pub async fn access(
        &self,
        caller: Caller,
        request: impl Fn(RequestId) -> AccessRequest,
        within: Duration,
    ) -> Result<AccessResponse, RequestError> {
        let signed = caller.signed;
        let session = self.session(caller);
        let attempts = Attempts { session: &session, request_ids: &self.request_ids, within };
        let attempt = async |request_id, until| {
            let request = request(request_id);
            let changes = Action::Access(&request).is_mutation();
            session.refuse_replayed(signed.filter(|_| changes), until).await?;
            Ok((session.access(request, until).await?, changes))
        };
        let work = async |deadline| {
            let (response, changes) = attempts.run(deadline, attempt, |_| 0).await?;
            session.record_signature(signed.filter(|_| changes), deadline).await;
            Ok(response)
        };
        self.run(&session, self.calls.access, 0, within, work).await
    }

    /// Returns the members and the node registry, as this node has applied them.
    pub fn membership(&self) -> (Vec<Member>, Arc<StoreRegistry>) {
        (self.backend.members.members(), self.node_registry())
    }

    /// Returns the node registry, as this node has applied it.
    pub fn node_registry(&self) -> Arc<StoreRegistry> {
        self.backend.raft.registry()
    }

    /// Applies a change that only etcd's API makes, such as `auth enable`.
    ///
    /// # Errors
    /// The caller is not an administrator, or the change was not applied in time.
    pub async fn administer(
        &self,
        caller: Caller,
        operation: LogOperation,
        within: Duration,
    ) -> Result<(), RequestError> {
        let signed = caller.signed;
        let session = self.session(caller);
        let attempts = Attempts { session: &session, request_ids: &self.request_ids, within };
        let attempt = async |request_id, until| {
            session.refuse_replayed(signed, until).await?;
            session.propose(Some(request_id), operation.clone(), None, until).await
        };
        let work = async |deadline| {
            attempts.run(deadline, attempt, |_| 0).await?;
            session.record_signature(signed, deadline).await;
            Ok(())
        };
        self.run(&session, self.calls.access, 0, within, work).await
    }
}

impl Session {
    /// Refuses a signed change that has already been applied through any node.
    pub(super) async fn refuse_replayed(
        &self,
        signed: Option<SignedRequest>,
        deadline: Instant,
    ) -> Result<(), RequestError> {
        let Some(key) = signed.map(|signed| signed.key()) else { return Ok(()) };
        self.backend.raft.read_barrier(deadline).await?;
        let view = self.backend.raft.view()?;
        let known = view.signature(&key).map_err(|error| self.backend.raft.unreadable(&error))?;
        if known.is_some() {
            let reason = "this signed request was already applied; check its result, and sign it \
                 again to repeat it"
                .to_owned();
            return Err(RequestError::Refused { reason });
        }
        // A view has the current signatures, but the cutoff from when it was taken. Only a new one
        // accounts for a signature that was evicted just before the lookup.
        drop(view);
        let through_seconds = self.backend.raft.view()?.forgotten().signatures_through_seconds;
        let dated_seconds = key.dated_seconds;
        if dated_seconds <= through_seconds {
            // A signature this old may have been evicted, so a replay cannot be ruled out.
            return Err(OperationError::RequestExpired { dated_seconds, through_seconds }.into());
        }
        Ok(())
    }

    /// Records the signature of a change that has been applied.
    pub(super) async fn record_signature(&self, signed: Option<SignedRequest>, deadline: Instant) {
        if signed.is_none() {
            return;
        }
        let nothing = Operation::Txn(TxnRequest::default());
        if let Err(error) = self.write_standalone(signed, nothing, deadline).await {
            tracing::warn!(
                %error,
                "cannot record the signature of a change; the request can be replayed for a few \
                 minutes"
            );
        }
    }
}
