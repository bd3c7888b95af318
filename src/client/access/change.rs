//! Changes to users, roles and access keys. Each is applied once per request ID.

use std::time::Duration;

use crate::client::call::{Call, Request, unexpected};
use crate::client::connection::Store;
use crate::client::error::Error;
use crate::client::handle::Client;
use crate::types::access::KeyLimits;
use crate::types::{
    AccessOperation, AccessOperationResponse, AccessRequest, AccessResponse, CreatedKey,
};

/// Changes users, roles or access keys. Returned by the methods of [`Access`](super::Access).
pub type ChangeAccess = Call<AccessChange>;

/// The request type of [`ChangeAccess`].
#[derive(Clone, Debug)]
pub struct AccessChange {
    pub(super) operation: AccessOperation,
}

impl Request for AccessChange {
    type Response = AccessOperationResponse;

    async fn send(
        self,
        client: &Client,
        timeout: Duration,
    ) -> Result<AccessOperationResponse, Error> {
        let send = |store: Store, context, request_id| {
            let operation = self.operation.clone();
            let request = AccessRequest::Change { request_id, operation };
            async move { store.access(context, request).await }
        };
        match client.inner.apply_once(&client.inner.sessions, timeout, None, send).await? {
            AccessResponse::Changed(response) => Ok(response),
            other => Err(unexpected(&other)),
        }
    }
}

/// A request to create an access key for a user.
#[derive(Clone, Debug)]
pub struct CreateKey {
    pub(super) user: String,
    pub(super) limits: KeyLimits,
}

impl Call<CreateKey> {
    /// Restricts the access key, for example by expiry time or source network.
    pub fn limits(mut self, limits: KeyLimits) -> Self {
        self.request.limits = limits;
        self
    }
}

impl Request for CreateKey {
    type Response = CreatedKey;

    async fn send(self, client: &Client, timeout: Duration) -> Result<CreatedKey, Error> {
        let send = |store: Store, context, request_id| {
            let request = AccessRequest::CreateKey {
                request_id,
                user: self.user.clone(),
                limits: self.limits.clone(),
            };
            async move { store.access(context, request).await }
        };
        match client.inner.apply_once(&client.inner.sessions, timeout, None, send).await? {
            AccessResponse::KeyCreated(key) => Ok(key),
            other => Err(unexpected(&other)),
        }
    }
}
