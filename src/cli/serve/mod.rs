//! `serve`: runs a node until it receives a termination signal.

pub(super) mod reload;

use std::io::Write;
use std::net::{AddrParseError, SocketAddr};
use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;

use super::logging::{self, FILTER_VARIABLE, LogFormat};
use crate::config::{
    ConfigError, ConfigOverrides, InitialCluster, ListenEtcd, ListenMetrics, NodeConfig,
};
use crate::{input, node};

/// The exit code for an invalid configuration.
const USAGE: u8 = 2;

/// The arguments of `serve`. They override the configuration file, which overrides the defaults.
#[derive(Clone, Debug, Args)]
pub(super) struct ServeArguments {
    /// Read the configuration from this TOML file
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Data directory [default: ./chainfire-data]
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// Node name, unique in the cluster [default: default]
    #[arg(long)]
    name: Option<String>,
    /// Listen address for clients [default: 127.0.0.1:4601]
    #[arg(long, value_name = "ADDR", value_parser = socket)]
    listen_client: Option<SocketAddr>,
    /// Listen address for peers [default: 127.0.0.1:4602]
    #[arg(long, value_name = "ADDR", value_parser = socket)]
    listen_peer: Option<SocketAddr>,
    /// Listen address for the HTTP gateway, metrics and probes [default: 127.0.0.1:4603]
    #[arg(long, value_name = "ADDR", value_parser = socket)]
    listen_http: Option<SocketAddr>,
    /// Listen address for etcd clients, or 'off' [default: 127.0.0.1:2379, if it is free]
    #[arg(long, value_name = "ADDR")]
    listen_etcd: Option<ListenEtcd>,
    /// Separate listen address for metrics and probes, or 'off' [default: 127.0.0.1:4604, if it is
    /// free]
    #[arg(long, value_name = "ADDR")]
    listen_metrics: Option<ListenMetrics>,
    /// Address to advertise to clients [default: the client listen address]
    #[arg(long, value_name = "ADDR", value_parser = address)]
    advertise_client: Option<String>,
    /// Address to advertise to peers [default: the peer listen address]
    #[arg(long, value_name = "ADDR", value_parser = address)]
    advertise_peer: Option<String>,
    /// Address that HTTP clients connect to and sign as the Host header, in addition to the listen
    /// address
    #[arg(long, value_name = "ADDR", value_parser = address)]
    advertise_http: Option<String>,
    /// Address to advertise to etcd clients [default: the etcd listen address]
    #[arg(long, value_name = "ADDR", value_parser = address)]
    advertise_etcd: Option<String>,
    /// Bootstrap a new cluster with these members, including this node [default: this node only]
    #[arg(long, value_name = "NAME=PEERADDR,...")]
    initial_cluster: Option<InitialCluster>,
    /// Join the cluster of these members: receive a snapshot, catch up, then become a voter. With
    /// --initial-cluster: bootstrap if none of them has data, and replace the member that this node
    /// was if it lost its data
    #[arg(long, value_name = "CLIENTADDR,...", value_parser = address, value_delimiter = ',')]
    join: Option<Vec<String>>,
    /// Fetch a snapshot from these members and wait for 'chainfire member add'
    #[arg(long, value_name = "CLIENTADDR,...", value_parser = address, value_delimiter = ',', conflicts_with_all = ["initial_cluster", "join"])]
    bootstrap_from: Option<Vec<String>>,
    /// Join as a learner, which receives the log and does not vote
    #[arg(long)]
    learner: bool,
    /// Cluster key file, the same on every node; see 'chainfire keygen' [default: cluster-key.toml
    /// in the data directory, which a single node generates]
    #[arg(long, value_name = "FILE")]
    cluster_key: Option<PathBuf>,
    /// Disable authentication; allowed only on loopback addresses
    #[arg(long, conflicts_with = "cluster_key")]
    insecure_no_auth: bool,
    /// Serve serializable reads however long the node has had no leader [default: for one minute]
    #[arg(long)]
    stale_reads: bool,
    /// Check the settings and the files that they name, and exit; safe while the node runs
    #[arg(long)]
    check: bool,
    /// Format of the log on standard error
    #[arg(long, value_enum, default_value_t, value_name = "FORMAT")]
    log_format: LogFormat,
}

/// Runs the node. The exit code gives the reason why it stopped.
pub(super) fn run(arguments: ServeArguments) -> ExitCode {
    let file = arguments.config.clone();
    let log_format = arguments.log_format;
    let only_checks = arguments.check;
    let overrides = ConfigOverrides::from(arguments);
    let load = || -> Result<NodeConfig, ConfigError> {
        let mut config = NodeConfig::load(file.as_deref(), overrides.clone())?;
        config.log = std::env::var(FILTER_VARIABLE).ok().or(config.log);
        Ok(config)
    };
    let config = match load() {
        Ok(config) => config,
        Err(error) => return usage_error(&error.to_string()),
    };
    if only_checks {
        return check(&config);
    }
    match logging::init(config.log.as_deref(), log_format) {
        Ok(log) => reload::run_node(config, &log, load),
        Err(error) => usage_error(&error.to_string()),
    }
}

/// `serve --check`. The exit code is the result, even if it cannot be printed.
fn check(config: &NodeConfig) -> ExitCode {
    if let Err(error) = reload::check(config) {
        return usage_error(&error.to_string());
    }
    if let Err(error) = config.client_limits.iter().try_for_each(|limit| limit.check_effect()) {
        return usage_error(&error.to_string());
    }
    if let Err(error) = node::check_kinds_of_files(config) {
        return usage_error(&error.to_string());
    }
    if let Err(error) = node::check_backups(config) {
        return usage_error(&error.to_string());
    }
    for warning in node::backup_warnings(config) {
        let _ = writeln!(std::io::stderr().lock(), "chainfire: warning: {warning}");
    }
    let _ = writeln!(std::io::stdout().lock(), "the settings are valid");
    ExitCode::SUCCESS
}

impl From<ServeArguments> for ConfigOverrides {
    fn from(arguments: ServeArguments) -> Self {
        Self {
            name: arguments.name,
            data_dir: arguments.data_dir,
            listen_client: arguments.listen_client,
            listen_peer: arguments.listen_peer,
            listen_http: arguments.listen_http,
            listen_etcd: arguments.listen_etcd,
            listen_metrics: arguments.listen_metrics,
            advertise_client: arguments.advertise_client,
            advertise_peer: arguments.advertise_peer,
            advertise_http: arguments.advertise_http,
            advertise_etcd: arguments.advertise_etcd,
            initial_cluster: arguments.initial_cluster,
            join: arguments.join,
            bootstrap_from: arguments.bootstrap_from,
            learner: arguments.learner.then_some(true),
            cluster_key: arguments.cluster_key,
            insecure_no_auth: arguments.insecure_no_auth.then_some(true),
            stale_reads: arguments.stale_reads,
        }
    }
}

fn socket(text: &str) -> Result<SocketAddr, AddrParseError> {
    input::address(text).parse()
}

fn address(text: &str) -> Result<String, !> {
    Ok(input::address(text).to_owned())
}

fn usage_error(message: &str) -> ExitCode {
    // If standard error fails, there is nowhere left to report that.
    let _ = writeln!(std::io::stderr().lock(), "chainfire: {message}");
    ExitCode::from(USAGE)
}
