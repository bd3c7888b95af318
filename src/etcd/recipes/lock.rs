//! Locks.

use std::sync::Arc;

use bytes::Bytes;

use super::candidate::{Candidate, as_recipe};
use crate::entropy;
use crate::etcd::Api;
use crate::etcd::context::Context;
use crate::etcd::failure::Failure;
use crate::etcd::wire::v3lockpb::{LockRequest, LockResponse, UnlockRequest, UnlockResponse};
use crate::types::{
    DeleteRangeRequest, GrantLeaseRequest, KeyRange, Operation, OperationResponse, drawn_lease_id,
};

/// How long a lock is held whose client brings no lease, in seconds. Nobody renews it.
const LEASE_SECONDS: i64 = 60;

/// Waits until the lock is free and takes it.
pub(in crate::etcd) async fn lock(
    api: &Arc<Api>,
    context: &Context,
    request: LockRequest,
) -> Result<LockResponse, Failure> {
    let LockRequest { name, lease } = request;
    let has_lease = lease != 0;
    let lease = if has_lease { lease } else { api.grant(context, LEASE_SECONDS).await? };
    let entered = Candidate::enter(api, context, name, lease, Bytes::new()).await;
    let mut candidate = entered.map_err(as_recipe)?;
    candidate.can_resume = has_lease;
    let revision = candidate.wait().await?;
    Ok(LockResponse { header: api.header(revision), key: candidate.key.clone() })
}

/// Frees a lock, by its key.
pub(in crate::etcd) async fn unlock(
    api: &Api,
    context: &Context,
    request: UnlockRequest,
) -> Result<UnlockResponse, Failure> {
    let range = KeyRange::single(request.key);
    let delete = Operation::DeleteRange(DeleteRangeRequest { range, prev_kv: false });
    match api.write(context, delete).await? {
        OperationResponse::DeleteRange(deleted) => {
            Ok(UnlockResponse { header: api.header(deleted.revision) })
        }
        _ => Err(Failure::OUTCOME_UNKNOWN),
    }
}

impl Api {
    async fn grant(&self, context: &Context, ttl_seconds: i64) -> Result<i64, Failure> {
        let request = GrantLeaseRequest { id: drawn_lease_id(entropy::draw()), ttl_seconds };
        match self.write(context, Operation::GrantLease(request)).await? {
            OperationResponse::GrantLease(granted) => Ok(granted.id),
            _ => Err(Failure::OUTCOME_UNKNOWN),
        }
    }
}
