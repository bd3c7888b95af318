//! Requests that read users, roles and access keys.

use std::time::Duration;

use crate::client::call::{Request, unexpected};
use crate::client::connection::Store;
use crate::client::error::Error;
use crate::client::handle::{Client, Inner};
use crate::types::access::{AccessPage, Listing};
use crate::types::{AccessRequest, AccessResponse, KeyRecord, Role, User, WhoAmI};

/// Lists records of one kind, page by page.
#[derive(Clone, Debug)]
pub struct List<T> {
    /// Restricts the listing to this name. `None` lists all records.
    of: Option<String>,
    request: fn(Listing) -> AccessRequest,
    page: fn(AccessResponse) -> Result<AccessPage<T>, Error>,
    /// Returns a record's sort key, which is the cursor for the next page.
    name: fn(&T) -> String,
}

impl List<User> {
    pub(in crate::client) fn users(of: Option<String>) -> Self {
        let page = |response| match response {
            AccessResponse::Users(page) => Ok(page),
            other => Err(unexpected(&other)),
        };
        Self { of, request: AccessRequest::Users, page, name: |user| user.name.clone() }
    }
}

impl List<Role> {
    pub(in crate::client) fn roles(of: Option<String>) -> Self {
        let page = |response| match response {
            AccessResponse::Roles(page) => Ok(page),
            other => Err(unexpected(&other)),
        };
        Self { of, request: AccessRequest::Roles, page, name: |role| role.name.clone() }
    }
}

impl List<KeyRecord> {
    pub(in crate::client) fn keys(of: Option<String>) -> Self {
        let page = |response| match response {
            AccessResponse::Keys(page) => Ok(page),
            other => Err(unexpected(&other)),
        };
        Self { of, request: AccessRequest::Keys, page, name: |key| key.id.clone() }
    }
}

impl<T: Send + 'static> Request for List<T> {
    type Response = Vec<T>;

    async fn send(self, client: &Client, timeout: Duration) -> Result<Vec<T>, Error> {
        let Self { of, request, page, name } = self;
        let mut listing = Listing { of, after: String::new() };
        let mut all = Vec::new();
        loop {
            let response = client.inner.read_access(timeout, request(listing.clone())).await?;
            let AccessPage { records, more, .. } = page(response)?;
            let last = records.last().map(name);
            all.extend(records);
            match last.filter(|_| more) {
                Some(last) => listing.after = last,
                None => return Ok(all),
            }
        }
    }
}

/// A request for one record by name.
#[derive(Clone, Debug)]
pub struct One<T>(pub(super) List<T>);

impl<T: Send + 'static> Request for One<T> {
    type Response = T;

    async fn send(self, client: &Client, timeout: Duration) -> Result<T, Error> {
        let name = self.0.of.clone().unwrap_or_default();
        let mut records = self.0.send(client, timeout).await?.into_iter();
        let missing =
            || Error::Unknown { reason: format!("the node's response has no record for {name}") };
        records.next().ok_or_else(missing)
    }
}

/// A request for the caller's identity.
#[derive(Clone, Copy, Debug)]
pub struct AskWhoAmI;

impl Request for AskWhoAmI {
    type Response = WhoAmI;

    async fn send(self, client: &Client, timeout: Duration) -> Result<WhoAmI, Error> {
        match client.inner.read_access(timeout, AccessRequest::WhoAmI).await? {
            AccessResponse::WhoAmI(who) => Ok(who),
            other => Err(unexpected(&other)),
        }
    }
}

impl Inner {
    async fn read_access(
        &self,
        timeout: Duration,
        request: AccessRequest,
    ) -> Result<AccessResponse, Error> {
        let send = |store: Store, context| {
            let request = request.clone();
            async move { store.access(context, request).await }
        };
        self.read(timeout, send).await
    }
}
