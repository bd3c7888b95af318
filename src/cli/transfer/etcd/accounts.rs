//! The users and roles of a running etcd. Only its database has the hashes of the passwords.

use tonic::Code;

use super::live::Etcd;
use crate::cli::failure::CommandError;
use crate::etcd::database::read::Accounts;
use crate::etcd::wire::etcdserverpb::{
    AuthRoleGetRequest, AuthRoleGetResponse, AuthRoleListRequest, AuthRoleListResponse,
    AuthUserGetRequest, AuthUserGetResponse, AuthUserListRequest, AuthUserListResponse,
};
use crate::types::access::ROOT;

/// Asks a cluster that requires authentication; none when this user may not.
pub(super) async fn ask(etcd: &mut Etcd) -> Result<Option<Accounts>, CommandError> {
    // Releases before 3.5 do not report it. Then the lists do.
    let is_enabled = etcd.auth_status().await?.is_none_or(|status| status.enabled);
    let mut accounts = Accounts { is_enabled, ..Accounts::default() };
    if !is_enabled {
        return Ok(Some(accounts));
    }
    let roles: AuthRoleListResponse =
        match etcd.ask("etcdserverpb.Auth/RoleList", &AuthRoleListRequest {}).await {
            Err(status) if status.code() == Code::PermissionDenied => return Ok(None),
            roles => roles?,
        };
    for role in roles.roles.into_iter().filter(|role| role != ROOT) {
        let request = AuthRoleGetRequest { role };
        let found: AuthRoleGetResponse = etcd.ask("etcdserverpb.Auth/RoleGet", &request).await?;
        accounts.add_role(request.role, found.perm);
    }
    let users: AuthUserListResponse =
        etcd.ask("etcdserverpb.Auth/UserList", &AuthUserListRequest {}).await?;
    for name in users.users {
        let request = AuthUserGetRequest { name };
        let found: AuthUserGetResponse = etcd.ask("etcdserverpb.Auth/UserGet", &request).await?;
        accounts.add_user(request.name, found.roles.into_iter(), None);
    }
    Ok(Some(accounts))
}
