//! Changes of users, roles and keys, and the reasons for which they are refused.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{AccessKey, Password, Permission};
use crate::types::KeyRange;

/// A change of users, roles or access keys, in the log. Variants are only ever appended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AccessOperation {
    /// Create the user root with this key. Does nothing when there is any user already.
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
    /// Give a user a role.
    GrantRole {
        /// The user.
        user: String,
        /// The role, which must exist.
        role: String,
    },
    /// Take a role from a user.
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
    /// Give a role a permission. It replaces the one that the role had for the same range.
    GrantPermission {
        /// The role.
        role: String,
        /// What it grants.
        permission: Permission,
    },
    /// Take from a role the permission for exactly this range.
    RevokePermission {
        /// The role.
        role: String,
        /// The range.
        range: KeyRange,
    },
    /// Create an access key, whose ID must be new. Temporary keys of its user that have ended make
    /// room.
    CreateKey {
        /// Boxed, as in `Bootstrap`: it is rare, and every operation would carry room for it.
        key: Box<AccessKey>,
        /// The time by the clock of the node that proposes it, in seconds since 1970.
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
        /// Its password; none = it has none any more.
        password: Option<Password>,
        /// Whether to add the user as well, whose name must be new.
        adds_user: bool,
    },
    /// Replace secrets by themselves, sealed under another master key. What was changed meanwhile
    /// stays as it is.
    Reseal {
        /// Of access keys, by their IDs.
        keys: Vec<Resealed>,
        /// Passwords, by their users.
        passwords: Vec<Resealed>,
    },
    /// Write down that access keys were used on a day. Keys that are gone are left out.
    NoteUse {
        /// The day, counted from 1970-01-01.
        day: u32,
        /// The IDs of the keys.
        keys: Vec<String>,
    },
}

/// A secret sealed anew.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resealed {
    /// The access key or user that it belongs to.
    pub of: String,
    /// Its version, which is still the same.
    pub version: u64,
    /// The sealed secret.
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
        /// What is malformed, and how it should be.
        what: String,
    },
}
