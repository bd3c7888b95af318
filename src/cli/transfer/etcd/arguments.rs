//! The arguments of an import from etcd.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::Args;

/// An etcd cluster to import from.
#[derive(Clone, Debug, Default, Args)]
#[command(next_help_heading = "Migration from etcd")]
pub(in crate::cli) struct EtcdArguments {
    /// Copy keys, leases, users and roles from a running etcd cluster; each URL is http://HOST:PORT
    /// or https://HOST:PORT
    #[arg(long, group = "etcd", value_name = "URL,URL", value_delimiter = ',')]
    pub(super) from_etcd: Vec<String>,
    /// Import a file written by 'etcdctl snapshot save', or the data directory of a stopped member
    #[arg(long, group = "etcd", value_name = "FILE|DIR")]
    pub(super) from_etcd_snapshot: Option<PathBuf>,
    /// End an interrupted import from etcd by deleting every key
    #[arg(long, group = "etcd", conflicts_with_all = ["prefix", "dry_run", "exact", "prune"])]
    pub(super) abandon: bool,
    /// List what will not fit, and write nothing
    #[arg(long, requires = "etcd")]
    pub(super) dry_run: bool,
    /// Fail if revisions cannot be kept, instead of importing with new ones
    #[arg(long, requires = "etcd")]
    pub(super) exact: bool,
    /// Delete keys that etcd lacks; in an exact import, also users without access keys, and roles
    #[arg(long, requires = "etcd")]
    pub(super) prune: bool,
    /// Import only keys with this prefix
    #[arg(long, requires = "etcd", default_value = "", hide_default_value = true)]
    pub(super) prefix: OsString,
    /// Keep copying changes until interrupted
    #[arg(long, requires = "from_etcd", conflicts_with = "abandon")]
    pub(super) follow: bool,
    /// User name and password for etcd
    #[arg(long, env = "ETCDCTL_USER", hide_env_values = true, value_name = "NAME:PASSWORD")]
    pub(super) etcd_user: Option<String>,
    /// CA bundle that verifies etcd's server certificates
    #[arg(long, env = "ETCDCTL_CACERT", value_name = "FILE")]
    pub(super) etcd_ca: Option<PathBuf>,
    /// Client certificate for etcd
    #[arg(long, env = "ETCDCTL_CERT", value_name = "FILE")]
    pub(super) etcd_cert: Option<PathBuf>,
    /// Private key of the client certificate
    #[arg(long, env = "ETCDCTL_KEY", value_name = "FILE")]
    pub(super) etcd_key: Option<PathBuf>,
}

impl EtcdArguments {
    /// Returns whether anything is to be imported from etcd.
    pub(in crate::cli) fn has_source(&self) -> bool {
        !self.from_etcd.is_empty() || self.from_etcd_snapshot.is_some() || self.abandon
    }
}
