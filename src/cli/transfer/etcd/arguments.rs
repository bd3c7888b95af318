//! Where to import from.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::Args;

/// An etcd cluster to import from.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Migration from etcd")]
pub(in crate::cli) struct EtcdArguments {
    /// Copy keys, leases, users and roles from a running etcd cluster; each URL is http://HOST:PORT
    /// or https://HOST:PORT
    #[arg(long, group = "etcd", value_name = "URL,URL", value_delimiter = ',')]
    pub(super) from_etcd: Vec<String>,
    /// Import keys and leases from a file written by 'etcdctl snapshot save'
    #[arg(long, group = "etcd", value_name = "FILE")]
    pub(super) from_etcd_snapshot: Option<PathBuf>,
    /// Import only keys with this prefix
    #[arg(long, requires = "etcd", default_value = "", hide_default_value = true)]
    pub(super) prefix: OsString,
    /// Keep copying changes until interrupted
    #[arg(long, requires = "from_etcd")]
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
    pub(in crate::cli) fn are_given(&self) -> bool {
        !self.from_etcd.is_empty() || self.from_etcd_snapshot.is_some()
    }
}
