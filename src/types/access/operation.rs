//! Changes to users, roles and access keys, and their errors.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{AccessKey, Password, Permission};
use crate::types::KeyRange;

/// A change of users, roles or access keys, in the log. Variants are only ever appended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AccessOperation {
    /// Create the user root with this key. Does nothing if any user exists.
    Bootstrap(Box<AccessKey>),
    /// Add a user without roles and keys.
    AddUser {
        /// Its name.
        name: String,
    },
    /// Remove a user and its keys.
    RemoveUser {
        /// Its name.
        name: String,
    },
    /// Enable or disable a user: whether requests signed with its keys are accepted.
    SetUserActive {
        /// Its name.
        name: String,
        /// Whether they are accepted.
        active: bool,
    },
    /// Grant a role to a user.
    GrantRole {
        /// The user.
        user: String,
        /// The role, which must exist.
        role: String,
    },
    /// Revoke a role from a user.
    RevokeRole {
        /// The user.
        user: String,
        /// The role.
        role: String,
    },
    /// Add a role without permissions.
    AddRole {
        /// Its name.
        name: String,
    },
    /// Remove a role, also from the users that have it.
    RemoveRole {
        /// Its name.
        name: String,
    },
    /// Grant a permission to a role. It replaces the role's permission for the same range.
    GrantPermission {
        /// The role.
        role: String,
        /// The permission.
        permission: Permission,
    },
    /// Revoke a role's permission for exactly this range.
    RevokePermission {
        /// The role.
        role: String,
        /// The range.
        range: KeyRange,
    },
    /// Create an access key, whose ID must be new. The user's expired temporary keys are removed,
    /// so they do not count towards the limit.
    CreateKey {
        /// Boxed, as in `Bootstrap`, so that this rare variant does not enlarge every operation.
        key: Box<AccessKey>,
        /// The proposing node's wall-clock time, in Unix seconds.
        now_seconds: u64,
    },
    /// Activate or deactivate an access key.
    SetKeyActive {
        /// The key.
        id: String,
        /// Whether it is accepted.
        active: bool,
    },
    /// Remove an access key.
    RemoveKey {
        /// The key.
        id: String,
    },
    /// Set a user's password.
    SetPassword {
        /// The user.
        user: String,
        /// The password, or `None` to remove it.
        password: Option<Password>,
        /// Whether to create the user as well. If so, the user must not exist yet.
        adds_user: bool,
    },
    /// Replace secrets with the same secrets encrypted under another master key. A secret that has
    /// changed in the meantime is skipped.
    Reseal {
        /// The secrets of access keys, identified by key ID.
        keys: Vec<Resealed>,
        /// The password hashes, identified by user.
        passwords: Vec<Resealed>,
    },
    /// Record `day` as the day on which these access keys were last used. Keys that no longer exist
    /// are skipped.
    NoteUse {
        /// The day, counted from 1970-01-01.
        day: u32,
        /// The IDs of the keys.
        keys: Vec<String>,
    },
}

/// A secret that was encrypted again under another master key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resealed {
    /// The ID of the access key, or for a password the name of the user, that it belongs to.
    pub of: String,
    /// The version of the secret, which re-encryption does not change.
    pub version: u64,
    /// The encrypted secret.
    pub sealed: Bytes,
}

/// The response to a change of users, roles or access keys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccessOperationResponse {
    /// The auth revision (of users, roles and access keys) after the change.
    pub auth_revision: u64,
    /// The ID of the created access key, or empty. A retry returns the ID from the first attempt,
    /// regardless of the ID that it proposed.
    pub key_id: String,
}

/// Why users, roles or access keys were not changed. Variants are only ever appended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum AccessError {
    /// No such user.
    #[error("user {name} does not exist; see `user list`")]
    UserNotFound {
        /// The name.
        name: String,
    },
    /// A user with this name exists.
    #[error("user {name} already exists")]
    UserExists {
        /// The name.
        name: String,
    },
    /// No such role.
    #[error("role {name} does not exist; see `role list`")]
    RoleNotFound {
        /// The name.
        name: String,
    },
    /// A role with this name exists.
    #[error("role {name} already exists")]
    RoleExists {
        /// The name.
        name: String,
    },
    /// The built-in role root cannot be changed.
    #[error("the role root has all permissions and cannot be changed or removed")]
    RootRole,
    /// The user does not have the role.
    #[error("user {user} does not have the role {role}")]
    RoleNotGranted {
        /// The user.
        user: String,
        /// The role.
        role: String,
    },
    /// The role has no permission for exactly this range.
    #[error("role {role} has no permission for exactly this range; see `role show`")]
    PermissionNotGranted {
        /// The role.
        role: String,
    },
    /// No such access key.
    #[error("access key {id} does not exist; see `key list`")]
    KeyNotFound {
        /// The access key ID.
        id: String,
    },
    /// An access key with this ID exists.
    #[error("access key {id} already exists; create another")]
    KeyExists {
        /// The access key ID.
        id: String,
    },
    /// The user has the maximum number of access keys.
    #[error("user {user} has the maximum of {max} access keys; remove one first")]
    TooManyKeys {
        /// The user.
        user: String,
        /// The limit.
        max: u64,
    },
    /// The change would leave nobody who can manage users.
    #[error(
        "no user would be left who can manage users; first grant the role root to another active \
         user with an active access key"
    )]
    LastAdministrator,
    /// A limit on users, roles or permissions was exceeded.
    #[error("too many {what} (at most {max}); remove some first")]
    TooMany {
        /// What there are too many of.
        what: String,
        /// The limit.
        max: u64,
    },
    /// A malformed name, ID, range or secret.
    #[error("invalid {what}")]
    Invalid {
        /// The malformed item and its expected form.
        what: String,
    },
}
