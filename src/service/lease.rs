//! Lease renewals and queries.
//!
//! As in etcd, renewing a lease needs the permission to write its keys, and listing the leases needs
//! the permission to read the keys of all. Any user may ask for the time to live of a lease.

use bytes::Bytes;
use tokio::time::Instant;

use super::limits::LEASES_LISTED_MAX;
use super::session::Session;
use super::{Caller, FrontEnd};
use crate::access::Action;
use crate::machine::StateView as _;
use crate::rpc::api::{LeaseRequest, LeaseResponse};
use crate::storage::state::View;
use crate::types::limits::ANSWER_BYTES_MAX;
use crate::types::{
    DeleteRangeRequest, KeyRange, LeaseId, LeaseStatus, NodeError, Operation, RangeRequest,
};

/// The maximum number of a lease's keys that are examined for one response.
const KEYS_EXAMINED_MAX: usize = 65_536;

/// The number of a lease's keys that are copied at a time.
const PAGE_KEYS: usize = 1_024;

impl FrontEnd {
    /// Checks the permission to renew a lease.
    ///
    /// # Errors
    /// The caller may not write one of its keys.
    pub fn check_may_renew(&self, caller: Caller, id: LeaseId) -> Result<(), NodeError> {
        self.session(caller).check_lease_permission(&[id], true)
    }

    /// Returns every key of a lease.
    ///
    /// # Errors
    /// The caller may not read one of them.
    pub fn leased_keys(&self, caller: Caller, id: LeaseId) -> Result<Vec<Bytes>, NodeError> {
        let session = self.session(caller);
        session.check_lease_permission(&[id], false)?;
        let mut keys = Vec::new();
        session.visit_leased_keys(id, |view, key| {
            let read = RangeRequest::new(KeyRange::single(key.clone()));
            if session.may(Action::Range(&read)) && session.exists(view, &key)? {
                keys.push(key);
            }
            Ok(())
        })?;
        Ok(keys)
    }
}

impl Session {
    /// Renews or queries leases.
    pub async fn lease(
        &self,
        request: LeaseRequest,
        deadline: Instant,
    ) -> Result<LeaseResponse, NodeError> {
        self.permit(None, Action::Leases)?;
        match request {
            LeaseRequest::KeepAlive { ids } => {
                Ok(LeaseResponse::KeptAlive(self.renew(ids, deadline).await?))
            }
            LeaseRequest::TimeToLive { id, keys } => {
                self.backend.raft.read_barrier(deadline).await?;
                Ok(LeaseResponse::TimeToLive(self.lease_status(id, keys)?))
            }
            LeaseRequest::List { after } => {
                self.backend.raft.read_barrier(deadline).await?;
                let mut ids = self.backend.raft.lease_ids(after, LEASES_LISTED_MAX + 1);
                let more = ids.len() > LEASES_LISTED_MAX;
                ids.truncate(LEASES_LISTED_MAX);
                if !self.await_lease_permission(&ids, false, deadline).await? {
                    self.check_lease_permission(&ids, false)?;
                }
                Ok(LeaseResponse::List(ids, more))
            }
        }
    }

    /// Renews the leases whose keys the caller may write, and fails if there are only others. Beside
    /// a permitted lease they get the TTL 0, so that one refusal does not end all leases of a client.
    async fn renew(&self, ids: Vec<LeaseId>, deadline: Instant) -> Result<Vec<u64>, NodeError> {
        if self.await_lease_permission(&ids, true, deadline).await? {
            return self.backend.leases.renew(ids).await;
        }
        let mut permitted = Vec::new();
        let mut positions = Vec::new();
        let mut refusal = None;
        for (position, id) in ids.iter().enumerate() {
            match self.check_lease_permission(&[*id], true) {
                Ok(()) => {
                    permitted.push(*id);
                    positions.push(position);
                }
                Err(error @ NodeError::PermissionDenied { .. }) => {
                    refusal = Some(error);
                }
                Err(error) => return Err(error),
            }
        }
        if let Some(refusal) = refusal.filter(|_| permitted.is_empty()) {
            return Err(refusal);
        }
        let renewed = self.backend.leases.renew(permitted).await?;
        let mut ttls_seconds = vec![0; ids.len()];
        for (position, ttl_seconds) in positions.into_iter().zip(renewed) {
            ttls_seconds[position] = ttl_seconds;
        }
        Ok(ttls_seconds)
    }

    /// Returns whether the caller may read, or may write, every key of these leases. If not, it tries
    /// to catch up, because the permission may just have been granted through another member.
    async fn await_lease_permission(
        &self,
        ids: &[LeaseId],
        writes: bool,
        deadline: Instant,
    ) -> Result<bool, NodeError> {
        let mut may_use_all = true;
        self.visit_lease_actions(ids, writes, |action| {
            may_use_all &= self.may(action);
            Ok(())
        })?;
        if !may_use_all {
            let within = deadline.saturating_duration_since(Instant::now());
            Box::pin(self.backend.try_to_catch_up(within)).await;
        }
        Ok(may_use_all)
    }

    /// Fails unless the caller may read, or may write, every key of these leases. Only the audit log
    /// names the key, which the caller may not know.
    fn check_lease_permission(&self, ids: &[LeaseId], writes: bool) -> Result<(), NodeError> {
        let checked = self.visit_lease_actions(ids, writes, |action| self.check_permission(action));
        checked.map_err(|error| match error {
            NodeError::PermissionDenied { .. } => {
                let verb = if writes { "write" } else { "read" };
                let reason = format!("a lease has a key that this user may not {verb}");
                NodeError::PermissionDenied { reason }
            }
            other => other,
        })
    }

    /// Visits the read, or the write, of each key of these leases. A caller with that permission on
    /// all keys needs no check of each lease, so nothing is visited for it.
    fn visit_lease_actions(
        &self,
        ids: &[LeaseId],
        writes: bool,
        mut visit: impl FnMut(Action<'_>) -> Result<(), NodeError>,
    ) -> Result<(), NodeError> {
        if with_range_action(KeyRange::all(), writes, |action| self.may(action)) {
            return Ok(());
        }
        ids.iter().try_for_each(|id| {
            self.visit_leased_keys(*id, |_, key| {
                with_range_action(KeyRange::single(key), writes, &mut visit)
            })
        })
    }

    /// Visits the keys of a lease one page at a time, because apply is blocked while a page is
    /// copied.
    fn visit_leased_keys(
        &self,
        id: LeaseId,
        mut visit: impl FnMut(&View, Bytes) -> Result<(), NodeError>,
    ) -> Result<(), NodeError> {
        let view = self.backend.raft.view()?;
        let mut from = Bytes::new();
        loop {
            let mut keys = view.leased_keys(id, &from, PAGE_KEYS + 1);
            let next = (keys.len() > PAGE_KEYS).then(|| keys.pop()).flatten();
            keys.into_iter().try_for_each(|key| visit(&view, key))?;
            let Some(next) = next else { return Ok(()) };
            from = next;
        }
    }

    /// Returns whether an attached key exists. A key that a staged delete covers stays attached
    /// until the delete is written out.
    fn exists(&self, view: &View, key: &[u8]) -> Result<bool, NodeError> {
        if view.staged_deletes().is_empty() {
            return Ok(true);
        }
        Ok(view.current(key).map_err(|error| self.backend.raft.unreadable(&error))?.is_some())
    }

    fn lease_status(&self, id: LeaseId, keys: bool) -> Result<Option<LeaseStatus>, NodeError> {
        let view = self.backend.raft.view()?;
        let Some(lease) = view.lease(id) else { return Ok(None) };
        let (keys, more_keys) =
            if keys { self.readable_keys(&view, id)? } else { (Vec::new(), false) };
        Ok(Some(LeaseStatus {
            id,
            granted_ttl_seconds: lease.ttl_ms / 1_000,
            ttl_seconds: lease.seconds_left(self.backend.raft.replicated_time_ms()),
            keys,
            more_keys,
        }))
    }

    /// Returns the keys attached to a lease that this caller may read, as many as fit a response,
    /// and whether there may be more.
    fn readable_keys(&self, view: &View, id: LeaseId) -> Result<(Vec<Bytes>, bool), NodeError> {
        let keys = view.leased_keys(id, &[], KEYS_EXAMINED_MAX);
        let mut readable = Vec::new();
        let mut bytes = 0;
        let mut more = keys.len() == KEYS_EXAMINED_MAX;
        for key in keys {
            let read = RangeRequest::new(KeyRange::single(key.clone()));
            if !self.may(Action::Range(&read)) || !self.exists(view, &key)? {
                continue;
            }
            bytes += key.len();
            if bytes > ANSWER_BYTES_MAX {
                more = true;
                break;
            }
            readable.push(key);
        }
        Ok((readable, more))
    }
}

/// Calls `decide` with an action that requires read or write permission on a range.
fn with_range_action<T>(range: KeyRange, writes: bool, decide: impl FnOnce(Action<'_>) -> T) -> T {
    if writes {
        let delete = DeleteRangeRequest { range, prev_kv: false };
        return decide(Action::Operation(&Operation::DeleteRange(delete)));
    }
    decide(Action::Range(&RangeRequest::new(range)))
}
