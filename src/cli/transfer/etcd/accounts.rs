//! etcd's users and roles, read from its database or asked of a running cluster. Only the database
//! has the hashes of the passwords.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{Read, Seek};

use bytes::Bytes;
use prost::Message;
use tonic::Code;

use super::bolt::{Bolt, BoltError};
use super::live::Etcd;
use crate::auth::password::is_bcrypt;
use crate::cli::failure::CommandError;
use crate::etcd::wire::authpb;
use crate::etcd::wire::authpb::permission::Type;
use crate::etcd::wire::etcdserverpb::{
    AuthRoleGetRequest, AuthRoleGetResponse, AuthRoleListRequest, AuthRoleListResponse,
    AuthUserGetRequest, AuthUserGetResponse, AuthUserListRequest, AuthUserListResponse,
};
use crate::types::access::ROOT;
use crate::types::{KeyRange, Permission, PermissionKind};

/// See the module.
#[derive(Clone, Default)]
pub(super) struct Accounts {
    /// Whether etcd requires authentication.
    pub(super) is_enabled: bool,
    /// Counts the changes of users and roles.
    pub(super) revision: u64,
    /// Without the role root, which grants everything on both sides.
    pub(super) roles: BTreeMap<String, Vec<Permission>>,
    pub(super) users: BTreeMap<String, Account>,
    /// Records that cannot be represented, each with the reason.
    pub(super) unreadable: Vec<String>,
}

#[derive(Clone, Default)]
pub(super) struct Account {
    pub(super) roles: BTreeSet<String>,
    /// bcrypt's text.
    pub(super) hash: Option<String>,
}

/// `authpb.User`.
#[derive(Clone, PartialEq, Message)]
struct UserRecord {
    #[prost(bytes = "bytes", tag = "2")]
    password: Bytes,
    #[prost(bytes = "bytes", repeated, tag = "3")]
    roles: Vec<Bytes>,
}

/// `authpb.Role`.
#[derive(Clone, PartialEq, Message)]
struct RoleRecord {
    #[prost(message, repeated, tag = "2")]
    permissions: Vec<authpb::Permission>,
}

impl Accounts {
    pub(super) fn read(database: &mut Bolt<impl Read + Seek>) -> Result<Self, BoltError> {
        let malformed = |_| BoltError::Damaged("a user or role is malformed");
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let mut accounts = Self::default();
        database.visit(b"auth", |name, value| {
            match (name, value.first_chunk()) {
                (b"authEnabled", _) => accounts.is_enabled = value == [1],
                (b"authRevision", Some(bytes)) => accounts.revision = u64::from_be_bytes(*bytes),
                _ => {}
            }
            Ok::<_, BoltError>(())
        })?;
        database.visit(b"authRoles", |name, value| {
            let record = RoleRecord::decode(value).map_err(malformed)?;
            accounts.check_name("role", name);
            accounts.add_role(text(name), record.permissions);
            Ok::<_, BoltError>(())
        })?;
        database.visit(b"authUsers", |name, value| {
            let UserRecord { password, roles } = UserRecord::decode(value).map_err(malformed)?;
            accounts.check_name("user", name);
            let (name, hash) = (text(name), Some(text(&password)).filter(|hash| !hash.is_empty()));
            if hash.as_deref().is_some_and(|hash| !is_bcrypt(hash)) {
                accounts.unreadable.push(format!("user {name:?}: its password is no bcrypt hash"));
            }
            accounts.add_user(name, roles.iter().map(|role| text(role)), hash);
            Ok::<_, BoltError>(())
        })?;
        Ok(accounts)
    }

    /// Asks a cluster that requires authentication; none when this user may not.
    pub(super) async fn ask(etcd: &mut Etcd) -> Result<Option<Self>, CommandError> {
        let mut accounts = Self::default();
        // Releases before 3.5 do not report it. Then the lists do.
        accounts.is_enabled = etcd.auth_status().await?.is_none_or(|status| status.enabled);
        if !accounts.is_enabled {
            return Ok(Some(accounts));
        }
        let roles: AuthRoleListResponse =
            match etcd.ask("etcdserverpb.Auth/RoleList", &AuthRoleListRequest {}).await {
                Err(status) if status.code() == Code::PermissionDenied => return Ok(None),
                roles => roles?,
            };
        for role in roles.roles.into_iter().filter(|role| role != ROOT) {
            let request = AuthRoleGetRequest { role };
            let found: AuthRoleGetResponse =
                etcd.ask("etcdserverpb.Auth/RoleGet", &request).await?;
            accounts.add_role(request.role, found.perm);
        }
        let users: AuthUserListResponse =
            etcd.ask("etcdserverpb.Auth/UserList", &AuthUserListRequest {}).await?;
        for name in users.users {
            let request = AuthUserGetRequest { name };
            let found: AuthUserGetResponse =
                etcd.ask("etcdserverpb.Auth/UserGet", &request).await?;
            accounts.add_user(request.name, found.roles.into_iter(), None);
        }
        Ok(Some(accounts))
    }

    fn check_name(&mut self, what: &str, name: &[u8]) {
        if str::from_utf8(name).is_err() {
            self.unreadable.push(format!("{what} \"{}\": it is not UTF-8", name.escape_ascii()));
        }
    }

    fn add_role(&mut self, name: String, permissions: Vec<authpb::Permission>) {
        if name != ROOT {
            self.roles.insert(name, permissions.into_iter().filter_map(permission_of).collect());
        }
    }

    /// The roles come first. One that does not exist grants nothing.
    fn add_user(
        &mut self,
        name: String,
        roles: impl Iterator<Item = String>,
        hash: Option<String>,
    ) {
        let roles = roles.filter(|role| role == ROOT || self.roles.contains_key(role)).collect();
        self.users.insert(name, Account { roles, hash });
    }
}

/// Returns none for a permission on no key, which older releases of etcd accept.
fn permission_of(permission: authpb::Permission) -> Option<Permission> {
    let kind = match permission.perm_type() {
        Type::Read => PermissionKind::Read,
        Type::Write => PermissionKind::Write,
        Type::Readwrite => PermissionKind::ReadWrite,
    };
    let authpb::Permission { key, range_end, .. } = permission;
    let range = match (key.is_empty(), range_end.is_empty()) {
        (true, true) => return None,
        (true, false) => KeyRange { key: Bytes::from_static(&[0]), range_end },
        (false, _) => KeyRange { key, range_end },
    };
    (!range.is_empty()).then_some(Permission { kind, range })
}
