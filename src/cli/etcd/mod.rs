//! `chainfire etcd`: runs a node with etcd's flags, environment variables and configuration file.
//!
//! ```text
//!   sources (arguments, ETCD_*, YAML) -> flags (honour, ignore or refuse) -> config -> the node
//! ```
//!
//! # Invariants
//! - A flag about security or durability is honoured or refused, unless it only weakens them.

mod auto_tls;
mod check;
mod config;
mod flags;
mod log;
mod members;
mod rollout;
mod sources;
#[cfg(test)]
mod tests;
mod tls;
mod urls;

use std::ffi::OsString;
use std::io::Write as _;
use std::path::Path;
use std::process::ExitCode;

use super::failure::CommandError;
use super::logging::FILTER_VARIABLE;
use super::serve::reload;
use crate::advice::Dialect;
use crate::config::NodeConfig;
use crate::etcd::ETCD_VERSION;
use config::Plan;
#[cfg(fuzzing)]
pub(super) use sources::fuzz as fuzz_configuration;

/// Why a command line cannot be used.
#[derive(Debug, thiserror::Error)]
enum FlagError {
    #[error("unknown flag --{0}; see 'chainfire etcd --help'")]
    Unknown(String),
    #[error("unexpected argument {0:?}; see 'chainfire etcd --help'")]
    Positional(String),
    #[error("--{flag}: {reason}")]
    Invalid { flag: String, reason: String },
    #[error("--{flag} is not supported: {instead}")]
    Refused { flag: String, instead: &'static str },

    #[error(
        "{directory} holds etcd's data, and {inside} holds Chainfire's. Start this node with \
         --data-dir {inside}"
    )]
    EtcdDataAndOurs { directory: String, inside: String },
    #[error(
        "members cannot authenticate each other: use https peer URLs with --peer-trusted-ca-file, or \
         set ETCD_TRUST_NETWORK=true to trust anyone who can reach the ports, as etcd does, or give every \
         member the cluster key with --cluster-key FILE"
    )]
    NoClusterKey,
    #[error(transparent)]
    Config(#[from] crate::config::ConfigError),
}

impl FlagError {
    fn invalid(flag: &str, reason: impl ToString) -> Self {
        Self::Invalid { flag: flag.to_owned(), reason: reason.to_string() }
    }
}

/// Returns etcd's flags if the program is called `etcd`, or its first argument is.
pub(super) fn flags_of(mut arguments: Vec<OsString>) -> Option<Vec<OsString>> {
    let is_named = Path::new(arguments.first()?).file_name().is_some_and(|name| name == "etcd");
    let skipped = if is_named { 1 } else { (arguments.get(1)? == "etcd").then_some(2)? };
    Some(arguments.split_off(skipped))
}

/// Runs the node. The exit code gives the reason why it stopped.
pub(super) fn run(arguments: &[OsString]) -> ExitCode {
    Dialect::Etcd.adopt();
    try_run(arguments)
        .unwrap_or_else(|error| super::report(&CommandError::Usage(error.to_string())))
}

fn try_run(arguments: &[OsString]) -> Result<ExitCode, FlagError> {
    let given = sources::read(arguments, std::env::vars_os())?;
    let text = match (given.is_set("help")? || given.is_set("h")?, given.is_set("version")?) {
        (true, _) => Some(flags::help()),
        (_, true) => {
            let own = super::version::text();
            Some(format!("etcd Version: {ETCD_VERSION}\nChainfire Version: {own}"))
        }
        _ => None,
    };
    if let Some(text) = text {
        // A failure to write to standard output is ignored.
        let _ = writeln!(std::io::stdout().lock(), "{text}");
        return Ok(ExitCode::SUCCESS);
    }
    let Plan { mut config, notes, self_signed } = config::plan(&given)?;
    if given.is_set("check")? {
        let backups = crate::node::check_backups(&config);
        return Ok(backups
            .map_err(|error| CommandError::Etcd(error.to_string()))
            .and_then(|()| check::run(&config, &notes))
            .map_or_else(|error| super::report(&error), |()| ExitCode::SUCCESS));
    }
    config.log = std::env::var(FILTER_VARIABLE).ok().or(config.log);
    let log = log::init(&given, config.log.as_deref())?;
    for certificate in self_signed {
        certificate.create().map_err(|error| FlagError::invalid("auto-tls", error))?;
    }
    for name in &given.ignored {
        tracing::info!(flag = name, "this etcd flag has no effect here");
    }
    for note in given.unknown.iter().chain(&notes) {
        tracing::warn!("{note}");
    }
    Ok(reload::run_node(config.clone(), &log, || plan_again(&given, &config)))
}

/// Reads `--chainfire-config` again. As in etcd, the flags are read only once.
fn plan_again(given: &sources::FlagValues, first: &NodeConfig) -> Result<NodeConfig, FlagError> {
    let config = config::plan(given)?.config;
    Ok(NodeConfig {
        log: std::env::var(FILTER_VARIABLE).ok().or_else(|| config.log.clone()),
        // These follow from the flags, but differently once the node has data.
        initial_cluster: first.initial_cluster.clone(),
        advertise_client: first.advertise_client.clone(),
        advertise_peer: first.advertise_peer.clone(),
        ..config
    })
}
