//! Users, roles and access keys, as the replicated state holds them.
//!
//! The model is etcd's: a user has roles, a role has permissions on ranges of keys, and everything
//! not granted is denied. The role [`ROOT`] grants everything. A user signs requests with one of
//! its access keys. It has at most [`KEYS_PER_USER_MAX`] of them, so that a new key can replace the
//! old one without an interruption. Secrets are stored sealed only: the log, the state and
//! snapshots never contain one in clear text.

mod call;
mod key_limits;
mod operation;
mod tables;

use std::collections::BTreeSet;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

pub use call::{
    AccessPage, AccessRequest, AccessResponse, CreatedKey, KeyRecord, Listing, NewPassword, WhoAmI,
};
pub use key_limits::{KEY_NETWORKS_MAX, KeyLimits, Network, NotANetwork};
pub use operation::{AccessError, AccessOperation, AccessOperationResponse, Resealed};
pub use tables::{AccessEdit, AccessTables};

use super::{KeyRange, Principal};

#[doc(hidden)]
#[allow(deprecated)]
pub use super::deprecated::{AccessAnswer, AccessReply, Asked, Grants, KeySpan, Need, visit_needs};

/// The first user of a cluster, and the role that grants everything.
pub const ROOT: &str = "root";

/// Longest name of a user or role, in bytes.
pub const NAME_BYTES_MAX: usize = 256;
/// Longest id of an access key, in bytes.
pub const KEY_ID_BYTES_MAX: usize = 64;
/// Longest sealed secret, in bytes.
pub const SEALED_SECRET_BYTES_MAX: usize = 256;
/// Most access keys of one user, active or not, without the temporary ones. *Replicated.*
pub const KEYS_PER_USER_MAX: usize = 2;
/// Most temporary access keys of one user. *Replicated.*
pub const TEMPORARY_KEYS_PER_USER_MAX: usize = 32;
/// Most users. *Replicated.*
pub const USERS_MAX: usize = 10_000;
/// Most roles. *Replicated.*
pub const ROLES_MAX: usize = 1_000;
/// Most roles of one user. *Replicated.*
pub const ROLES_PER_USER_MAX: usize = 64;
/// Most permissions of one role. *Replicated.*
pub const PERMISSIONS_PER_ROLE_MAX: usize = 256;

/// A user: someone who may sign requests.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct User {
    /// The name. Commands carry it as their principal.
    pub name: String,
    /// Its roles.
    pub roles: BTreeSet<String>,
    /// Whether requests signed with its keys are accepted.
    pub active: bool,
}

/// A named set of permissions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Role {
    /// The name.
    pub name: String,
    /// The permissions that it grants; at most one for each range.
    pub permissions: Vec<Permission>,
}

/// What a role allows on the keys of one range.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Permission {
    /// What is allowed.
    pub kind: PermissionKind,
    /// The keys on which it is allowed.
    pub range: KeyRange,
}

/// What a permission allows. Append only.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum PermissionKind {
    /// Reading keys.
    Read,
    /// Writing and deleting keys.
    Write,
    /// Reading, writing and deleting keys.
    ReadWrite,
}

impl PermissionKind {
    /// Returns whether it allows reading.
    pub fn reads(self) -> bool {
        matches!(self, Self::Read | Self::ReadWrite)
    }

    /// Returns whether it allows writing.
    pub fn writes(self) -> bool {
        matches!(self, Self::Write | Self::ReadWrite)
    }

    /// Returns its name, as commands and listings show it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Read => "read",
            Self::Write => "write",
            Self::ReadWrite => "readwrite",
        }
    }
}

/// A key with which a user signs requests.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccessKey {
    /// The public id.
    pub id: String,
    /// The owner.
    pub user: String,
    /// Counts the secrets that this id has had, from 1. The sealing covers it.
    pub version: u64,
    /// Whether requests signed with it are accepted.
    pub active: bool,
    /// The secret, sealed under the cluster's master key. Opaque to this module.
    pub sealed_secret: Bytes,
    /// Until when and from where it is accepted.
    pub limits: KeyLimits,
    /// The last day on which it was used, counted from 1970-01-01; 0 = never.
    pub used_day: u32,
}

/// A password with which a user obtains tokens. It signs nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Password {
    /// Whose it is.
    pub user: String,
    /// Distinguishes it from every other password: random. The sealing covers it.
    pub version: u64,
    /// The slow hash of the password, sealed under the cluster's master key. Opaque to this module.
    pub sealed_hash: Bytes,
}

/// The principal of commands that nodes propose themselves. No user can have this name.
const CLUSTER: &str = "@cluster";
/// The principal of every caller of a node without authentication. No user can have this name.
const ANYONE: &str = "@anyone";
/// The principal of a machine that holds the key file but is no member yet. No user can have this
/// name.
const JOINING_NODE: &str = "@node";

impl Principal {
    /// The cluster itself: the principal of commands that nodes propose on their own behalf.
    pub fn cluster() -> Self {
        Self(CLUSTER.to_owned())
    }

    /// The principal of every caller of a node that runs without authentication.
    pub fn anyone() -> Self {
        Self(ANYONE.to_owned())
    }

    /// The principal of a machine that holds the cluster's key file and is no member yet. It may
    /// join, read the status and the members, remove a member without force, and recover root's access.
    pub fn joining_node() -> Self {
        Self(JOINING_NODE.to_owned())
    }

    /// Returns whether this is a machine that wants to join.
    pub fn is_joining_node(&self) -> bool {
        self.0 == JOINING_NODE
    }

    /// Returns whether this is the cluster or an unauthenticated caller, which may do everything.
    pub fn is_builtin(&self) -> bool {
        self.0 == CLUSTER || self.0 == ANYONE
    }
}

/// Returns whether `name` is a valid name of a user or role: any text without control characters.
/// Names that begin with `@` are reserved.
pub fn is_name(name: &str) -> bool {
    !name.is_empty()
        && name.len() <= NAME_BYTES_MAX
        && !name.starts_with('@')
        && !name.chars().any(char::is_control)
}

/// Returns whether `id` is a valid id of an access key: letters and digits.
pub fn is_key_id(id: &str) -> bool {
    !id.is_empty()
        && id.len() <= KEY_ID_BYTES_MAX
        && id.bytes().all(|byte| byte.is_ascii_alphanumeric())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_user_can_be_called_like_a_principal_that_may_do_everything() {
        for principal in [Principal::cluster(), Principal::anyone()] {
            assert!(principal.is_builtin() && !is_name(&principal.0));
        }
        let joining = Principal::joining_node();
        assert!(!joining.is_builtin() && !is_name(&joining.0));
        assert!(!Principal(ROOT.to_owned()).is_builtin() && is_name(ROOT));
    }

    #[test]
    fn a_name_is_any_text_without_control_characters() {
        let longest = "n".repeat(NAME_BYTES_MAX);
        for good in ["a", "A-1", "svc.web_2", "a b", "a/b", "ä", &longest] {
            assert!(is_name(good), "{good}");
        }
        let longer = "n".repeat(NAME_BYTES_MAX + 1);
        for bad in ["", "@a", "a\n", &longer] {
            assert!(!is_name(bad), "{bad}");
        }
        assert!(is_key_id("CF0A") && !is_key_id("CF/A") && !is_key_id(""));
    }
}
