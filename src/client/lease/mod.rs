//! Leases: granted for a time, kept alive, revoked.

mod held;
mod moment;

use std::time::Duration;

use super::call::{Call, Request, unexpected};
use super::connection::Store;
use super::error::Error;
use super::handle::Client;
use super::write::unexpected_write;
use crate::entropy;
use crate::rpc::api::{LeaseRequest, LeaseResponse};
use crate::types::{
    GrantLeaseRequest, GrantLeaseResponse, LeaseId, LeaseStatus, Operation, OperationResponse,
    drawn_lease_id,
};
pub use held::HeldLease;
use held::HoldFor;

/// The verbs of leases; made by [`Client::leases`].
#[derive(Clone, Debug)]
pub struct Leases {
    pub(super) client: Client,
}

/// Grants a lease; made by [`Leases::grant`].
pub type GrantLease = Call<GrantLeaseRequest>;

/// Asks what a lease has left; made by [`Leases::time_to_live`]. Awaits to none when there is no such
/// lease.
pub type TimeToLive = Call<AskLease>;

/// What [`Leases::revoke`] sends.
#[derive(Clone, Copy, Debug)]
pub struct EndLease {
    id: LeaseId,
}

/// What [`Leases::keep_alive`] sends.
#[derive(Clone, Debug)]
pub struct RenewLeases {
    ids: Vec<LeaseId>,
}

/// What a [`TimeToLive`] sends.
#[derive(Clone, Copy, Debug)]
pub struct AskLease {
    id: LeaseId,
    keys: bool,
}

/// What [`Leases::list`] sends.
#[derive(Clone, Copy, Debug)]
pub struct AskLeases;

impl Leases {
    /// Grants a lease that lives for `ttl` after each renewal, in whole seconds, rounded up. Whoever
    /// asked must keep it alive; [`hold`](Self::hold) does that by itself.
    pub fn grant(&self, ttl: Duration) -> GrantLease {
        let id = drawn_lease_id(entropy::draw());
        let ttl_seconds = ttl.as_secs() + u64::from(ttl.subsec_nanos() > 0);
        let ttl_seconds = i64::try_from(ttl_seconds).unwrap_or(i64::MAX);
        Call::new(&self.client, GrantLeaseRequest { id, ttl_seconds })
    }

    /// Grants a lease and keeps it alive until it is released or dropped.
    pub fn hold(&self, ttl: Duration) -> Call<HoldFor> {
        Call::new(&self.client, HoldFor { ttl })
    }

    /// Ends a lease. The keys attached to it are deleted in one revision, which is returned. The
    /// caller must be allowed to write all of them; a lease without keys may be ended by anybody.
    pub fn revoke(&self, id: LeaseId) -> Call<EndLease> {
        Call::new(&self.client, EndLease { id })
    }

    /// Renews leases, each for the time that it was granted for. Thousands in one call cost little
    /// more than one. Returns the seconds that each lives from now on, in the order given; 0 = there is
    /// no such lease. Anybody may renew any lease.
    pub fn keep_alive(&self, ids: impl IntoIterator<Item = LeaseId>) -> Call<RenewLeases> {
        Call::new(&self.client, RenewLeases { ids: ids.into_iter().collect() })
    }

    /// Asks how long a lease still lives.
    pub fn time_to_live(&self, id: LeaseId) -> TimeToLive {
        Call::new(&self.client, AskLease { id, keys: false })
    }

    /// Lists every lease there is, by name.
    pub fn list(&self) -> Call<AskLeases> {
        Call::new(&self.client, AskLeases)
    }
}

impl GrantLease {
    /// Names the lease, which must not exist. Default: a name drawn at random.
    pub fn id(mut self, id: LeaseId) -> Self {
        self.request.id = id;
        self
    }
}

impl TimeToLive {
    /// Names the keys attached to the lease which the caller may read.
    pub fn keys(mut self) -> Self {
        self.request.keys = true;
        self
    }
}

impl Request for GrantLeaseRequest {
    type Response = GrantLeaseResponse;

    async fn send(self, client: &Client, timeout: Duration) -> Result<GrantLeaseResponse, Error> {
        match client.inner.write(Operation::GrantLease(self), timeout, None).await? {
            OperationResponse::GrantLease(response) => Ok(response),
            other => Err(unexpected_write(&other)),
        }
    }
}

impl Request for EndLease {
    type Response = u64;

    async fn send(self, client: &Client, timeout: Duration) -> Result<u64, Error> {
        match client.inner.write(Operation::RevokeLease { id: self.id }, timeout, None).await? {
            OperationResponse::RevokeLease { revision } => Ok(revision),
            other => Err(unexpected_write(&other)),
        }
    }
}

impl Request for RenewLeases {
    type Response = Vec<u64>;

    async fn send(self, client: &Client, timeout: Duration) -> Result<Vec<u64>, Error> {
        match ask(client, timeout, LeaseRequest::KeepAlive { ids: self.ids }).await? {
            LeaseResponse::KeptAlive(ttl_seconds) => Ok(ttl_seconds),
            other => Err(unexpected(&other)),
        }
    }
}

impl Request for AskLease {
    type Response = Option<LeaseStatus>;

    async fn send(self, client: &Client, timeout: Duration) -> Result<Option<LeaseStatus>, Error> {
        let Self { id, keys } = self;
        match ask(client, timeout, LeaseRequest::TimeToLive { id, keys }).await? {
            LeaseResponse::TimeToLive(mut status) => {
                if let Some(status) = &mut status {
                    status.keys.retain_mut(|key| client.scope.leave_key(key));
                }
                Ok(status)
            }
            other => Err(unexpected(&other)),
        }
    }
}

impl Request for AskLeases {
    type Response = Vec<LeaseId>;

    async fn send(self, client: &Client, timeout: Duration) -> Result<Vec<LeaseId>, Error> {
        let mut all = Vec::new();
        loop {
            let after = all.last().copied().unwrap_or(0);
            match ask(client, timeout, LeaseRequest::List { after }).await? {
                LeaseResponse::List(ids, more) => {
                    let is_last = !more || ids.is_empty();
                    all.extend(ids);
                    if is_last {
                        return Ok(all);
                    }
                }
                other => return Err(unexpected(&other)),
            }
        }
    }
}

/// Renewing a lease twice does no harm, so all of these may be asked again.
async fn ask(
    client: &Client,
    timeout: Duration,
    request: LeaseRequest,
) -> Result<LeaseResponse, Error> {
    let send = |store: Store, context| {
        let request = request.clone();
        async move { store.lease(context, request).await }
    };
    client.inner.read(timeout, send).await
}
