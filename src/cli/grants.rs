//! The permissions of the user who runs a command, for checks before its first write.

use std::sync::Arc;

use crate::access::Grants;
use crate::client::{Client, Error, Failure};
use crate::types::AccessTables;
use crate::types::access::ROOT;

/// Returns the permissions of the client's user, or `None` on a node without authentication.
pub(super) async fn of_caller(client: &Client) -> Result<Option<Grants>, Error> {
    let access = client.access();
    let roles = match access.who_am_i().await {
        Err(Error::Failed(Failure::Refused { .. })) => return Ok(None),
        me => me?.roles,
    };
    let mut tables = AccessTables::default();
    for name in roles.iter().filter(|name| *name != ROOT) {
        tables.roles.insert(name.clone(), Arc::new(access.role(name).await?));
    }
    Ok(Some(Grants::of_roles(&tables, &roles)))
}
