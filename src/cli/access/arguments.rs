//! The arguments of `user`, `role` and `key`.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand, ValueEnum};

use crate::cli::parse::keys::KeyArguments;
use crate::types::PermissionKind;
use crate::types::access::{KeyLimits, Network};

const SECONDS_PER_DAY: u64 = 86_400;

/// The subcommands of `user`.
#[derive(Debug, Subcommand)]
pub(in crate::cli) enum UserCommand {
    /// Add a user with no roles or access keys
    Add {
        /// The user name
        name: String,
    },
    /// List the users
    List,
    /// Show a user's roles and access keys
    #[command(alias = "get")]
    Show {
        /// The user name
        name: String,
    },
    /// Remove a user and its access keys, and close its connections
    #[command(alias = "delete")]
    Remove {
        /// The user name
        name: String,
    },
    /// Enable a disabled user
    Enable {
        /// The user name
        name: String,
    },
    /// Disable a user and close its connections
    Disable {
        /// The user name
        name: String,
    },
    /// Grant a role to a user
    GrantRole {
        /// The user
        user: String,
        /// The role; 'root' has all permissions
        role: String,
    },
    /// Revoke a role from a user
    RevokeRole {
        /// The user
        user: String,
        /// The role
        role: String,
    },
}

/// The subcommands of `role`.
#[derive(Debug, Subcommand)]
pub(in crate::cli) enum RoleCommand {
    /// Add a role without permissions
    Add {
        /// The role name
        name: String,
    },
    /// List the roles, except the built-in role 'root'
    List,
    /// Show a role's permissions
    #[command(alias = "get")]
    Show {
        /// The role name
        name: String,
    },
    /// Remove a role and revoke it from all users
    #[command(alias = "delete")]
    Remove {
        /// The role name
        name: String,
    },
    /// Grant a permission on a key or a range of keys, replacing any on the same range
    #[command(alias = "grant-permission")]
    Grant {
        /// The role
        role: String,
        /// The permission type
        #[arg(value_enum)]
        permission: PermissionArgument,
        #[command(flatten)]
        keys: KeyArguments,
        /// Allow an empty KEY to select every key; without it, a terminal is asked and a script
        /// refused
        #[arg(long, short)]
        yes: bool,
    },
    /// Revoke the permission for exactly this key or range
    #[command(alias = "revoke-permission")]
    Revoke {
        /// The role
        role: String,
        #[command(flatten)]
        keys: KeyArguments,
    },
}

/// The permission type of `role grant`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(in crate::cli) enum PermissionArgument {
    /// Read keys
    Read,
    /// Write and delete keys
    Write,
    /// Read, write and delete keys
    #[value(name = "readwrite")]
    ReadWrite,
}

impl From<PermissionArgument> for PermissionKind {
    fn from(argument: PermissionArgument) -> Self {
        match argument {
            PermissionArgument::Read => Self::Read,
            PermissionArgument::Write => Self::Write,
            PermissionArgument::ReadWrite => Self::ReadWrite,
        }
    }
}

/// The subcommands of `key`.
#[derive(Debug, Subcommand)]
pub(in crate::cli) enum KeyCommand {
    /// Create an access key for a user; its secret is shown only once
    Create(KeyCreateArguments),
    /// List the access keys, without their secrets
    List {
        /// List only this user's access keys
        user: Option<String>,
    },
    /// Deactivate an access key and close its connections
    Deactivate {
        /// The access key ID
        id: String,
    },
    /// Reactivate an access key
    Activate {
        /// The access key ID
        id: String,
    },
    /// Remove an access key and close its connections
    Remove {
        /// The access key ID
        id: String,
    },
    /// Create a second access key for a user, and show how to retire the first
    Rotate(KeyCreateArguments),
    /// Regain root's access with the cluster key
    #[cfg(feature = "server")]
    RecoverRoot {
        /// The cluster key file of the nodes
        #[arg(long, value_name = "FILE")]
        cluster_key: PathBuf,
        /// The credentials file to write (mode 0600)
        #[arg(long, value_name = "FILE")]
        out: PathBuf,
    },
}

/// The arguments of `key create` and `key rotate`.
#[derive(Clone, Debug, Args)]
pub(in crate::cli) struct KeyCreateArguments {
    /// The user
    pub(super) user: String,
    /// Write a credentials file (mode 0600) instead of printing the secret
    #[arg(long, value_name = "FILE")]
    pub(super) out: Option<PathBuf>,
    /// Expire the access key after this many days
    #[arg(long, value_name = "DAYS", value_parser = clap::value_parser!(u32).range(1..))]
    days: Option<u32>,
    /// Accept the access key only from these networks
    #[arg(long, value_name = "NETWORK,...", value_delimiter = ',')]
    from: Vec<Network>,
}

impl KeyCreateArguments {
    /// Returns the expiry and the allowed networks of an access key that is created at `now`.
    pub(super) fn limits(&self, now: Duration) -> KeyLimits {
        let days = self.days.map(u64::from);
        let ends_seconds = days.map_or(0, |days| now.as_secs() + days * SECONDS_PER_DAY);
        KeyLimits { ends_seconds, networks: self.from.clone(), ..KeyLimits::default() }
    }
}
