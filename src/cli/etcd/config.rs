//! Turns etcd's flags into the configuration of a node. It looks at files, and changes none.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::FlagError;
use super::sources::Given;
use super::urls::{Url, listeners, urls};
use crate::auth::cluster_key::CLUSTER_KEY_FILE;
use crate::cli::shell::quoted;
use crate::config::{
    DEFAULT_NAME, ETCD_PORT, EtcdMode, InitialCluster, NodeConfig, OptionalListener, TlsSection,
};
use crate::storage::directory::{holds_data, is_made};
use crate::types::limits::{REQUEST_BYTES_CEILING, TXN_OPERATIONS_CEILING};

/// etcd's port for peers.
const PEER_PORT: u16 = 2380;
/// The data directory that is advised inside etcd's. Nothing else is known to be on the volume.
const INSIDE_ETCDS: &str = "chainfire";

/// How to run the node.
#[derive(Debug)]
pub(super) struct Plan {
    pub(super) config: NodeConfig,
    /// Warnings for the log.
    pub(super) notes: Vec<String>,
}

/// Returns a valid configuration.
pub(super) fn plan(given: &Given) -> Result<Plan, FlagError> {
    let file = given.text("chainfire-config").map(|path| NodeConfig::from_file(Path::new(path)));
    let mut plan = Plan { config: file.transpose()?.unwrap_or_default(), notes: Vec::new() };
    let config = &mut plan.config;
    given.text("name").unwrap_or(DEFAULT_NAME).clone_into(&mut config.name);
    let data_dir = given.text("data-dir").map(PathBuf::from);
    config.data_dir = data_dir.unwrap_or_else(|| format!("{}.etcd", config.name).into());
    plan.set_listeners(given)?;
    plan.set_limits(given)?;
    plan.set_history(given)?;
    if let Some(level) = given.text("log-level") {
        plan.config.log = Some(log_filter(level)?);
    }
    plan.set_members(given)?;
    plan.config.validate()?;
    Ok(plan)
}

impl Plan {
    fn set_listeners(&mut self, given: &Given) -> Result<(), FlagError> {
        let (config, defaults) = (&mut self.config, NodeConfig::default());
        let mut clients = listeners(given, "listen-client-urls", Some(ETCD_PORT))?;
        clients.extend(listeners(given, "listen-client-http-urls", None)?);
        let metrics = listeners(given, "listen-metrics-urls", None)?;
        let peers = listeners(given, "listen-peer-urls", Some(PEER_PORT))?;
        if clients.iter().chain(&metrics).any(|url| url.has_tls) {
            config.tls.http = Some(certificate(given, "", "listen-client-urls")?);
        }
        if peers.iter().any(|url| url.has_tls != peers[0].has_tls) {
            return Err(FlagError::invalid("listen-peer-urls", "use one scheme for all peer URLs"));
        }
        config.tls.peer = peers[0]
            .has_tls
            .then(|| certificate(given, "peer-", "listen-peer-urls"))
            .transpose()?;
        if config.tls.peer.as_ref().is_some_and(|peer| peer.ca.is_none()) {
            return Err(FlagError::invalid(
                "listen-peer-urls",
                "https needs --peer-trusted-ca-file",
            ));
        }
        let trusts_certificates = given.is_set("client-cert-auth")?;
        if trusts_certificates && given.text("trusted-ca-file").is_none() {
            return Err(FlagError::invalid("client-cert-auth", "it needs --trusted-ca-file"));
        }
        let is_trusted = |url: &&crate::config::ListenUrl| {
            url.address.ip().is_loopback() || url.has_tls && trusts_certificates
        };
        if let Some(url) = clients.iter().find(|url| !is_trusted(url)) {
            self.notes.push(format!(
                "clients on other machines need a user on {}; add one with etcdctl on this machine, or \
                 use https with --client-cert-auth",
                url.address
            ));
        }
        // Only the ports that etcd's flags name are fixed, so that members can share a machine.
        let any_port = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        for (address, default) in [
            (&mut config.listen_client, defaults.listen_client),
            (&mut config.listen_http, defaults.listen_http),
        ] {
            *address = if *address == default { any_port } else { *address };
        }
        config.listen_peer = peers[0].address;
        (config.listen_etcd, config.listen_metrics) =
            (OptionalListener::Off, OptionalListener::Off);
        let advertised = urls(given, "advertise-client-urls")?.into_iter().next();
        // A client cannot connect to 0.0.0.0, but programs publish it all the same.
        config.advertise_etcd =
            advertised.map(|url| url.authority).filter(|it| !is_unspecified(it));
        config.etcd_mode = Some(EtcdMode {
            clients,
            more_peers: peers[1..].iter().map(|url| url.address).collect(),
            metrics,
            advertised_url: given
                .list("advertise-client-urls")
                .first()
                .map(|url| (*url).to_owned()),
            trusts_certificates,
            tls12_suites: tls12_suites(given)?,
        });
        Ok(())
    }

    fn set_limits(&mut self, given: &Given) -> Result<(), FlagError> {
        let (api, storage) = (&mut self.config.etcd_api, &mut self.config.storage);
        let mut streams_max = api.streams_max.into();
        for (flag, setting, max) in [
            ("max-request-bytes", &mut api.request_bytes_max, REQUEST_BYTES_CEILING as u64),
            ("max-txn-ops", &mut api.txn_operations_max, TXN_OPERATIONS_CEILING as u64),
            ("max-concurrent-streams", &mut streams_max, u32::MAX.into()),
            ("auth-token-ttl", &mut api.token_ttl_s, u32::MAX.into()),
            ("quota-backend-bytes", &mut storage.quota_bytes, u64::MAX),
        ] {
            let Some(number) = given.number(flag)? else { continue };
            *setting = number.min(max);
            if number > max {
                self.notes.push(format!("--{flag} is lowered from {number} to its maximum, {max}"));
            }
        }
        api.streams_max = u32::try_from(streams_max).unwrap_or(u32::MAX);
        // A configuration file gives it in nanoseconds.
        let interval = duration(given, "watch-progress-notify-interval", Duration::from_nanos)?;
        if let Some(interval) = interval.filter(|interval| !interval.is_zero()) {
            api.progress_interval_ms =
                u64::try_from(interval.as_millis()).unwrap_or(u64::MAX).max(100);
        }
        Ok(())
    }

    /// Like etcd, the node compacts only when it is told to.
    fn set_history(&mut self, given: &Given) -> Result<(), FlagError> {
        let (history, retention) = (&mut self.config.history, "auto-compaction-retention");
        let kept = match given.text("auto-compaction-mode").unwrap_or("periodic") {
            "periodic" => {
                let hours = |hours: u64| Duration::from_secs(hours.saturating_mul(3_600));
                let time = duration(given, retention, hours)?.filter(|time| !time.is_zero());
                time.map(|time| (time.as_secs().max(1), 1))
            }
            "revision" => given.number(retention)?.map(|revisions| (0, revisions)),
            _ => {
                return Err(FlagError::invalid(
                    "auto-compaction-mode",
                    "expected periodic or revision",
                ));
            }
        };
        history.compact = kept.is_some();
        (history.keep_s, history.keep_revisions) =
            kept.unwrap_or((history.keep_s, history.keep_revisions));
        Ok(())
    }

    /// Decides whether the node bootstraps alone, bootstraps with others, or joins.
    fn set_members(&mut self, given: &Given) -> Result<(), FlagError> {
        let config = &mut self.config;
        let (has_data, mut members) = (is_made(&config.data_dir), initial_cluster(given, config)?);
        let advertised = urls(given, "initial-advertise-peer-urls")?;
        let listed = members.get(&config.name).cloned();
        let own = listed.clone().filter(|own| {
            advertised.is_empty() || advertised.iter().any(|url| url.authority == *own)
        });
        if own.is_none() && !members.is_empty() && !has_data {
            let reason = format!(
                "it must list {:?} with a URL of --initial-advertise-peer-urls",
                config.name
            );
            return Err(FlagError::invalid("initial-cluster", reason));
        }
        let is_listed = own.is_some();
        let own = own.or(advertised.into_iter().next().map(|url| url.authority));
        let own =
            own.filter(|own| !is_unspecified(own)).unwrap_or_else(|| reachable(config.listen_peer));
        (config.advertise_peer, config.advertise_client) = (Some(own.clone()), Some(own.clone()));
        members.insert(config.name.clone(), own);
        let list: Vec<_> =
            members.iter().map(|(name, address)| format!("{name}={address}")).collect();
        let list = list.join(",");
        refuse_etcd_data(config, members.len() == 1)?;
        let joins = match given.text("initial-cluster-state").unwrap_or("new") {
            "new" => false,
            "existing" if members.len() > 1 || has_data => true,
            "existing" => {
                return Err(FlagError::invalid("initial-cluster", "list the members to join"));
            }
            _ => {
                return Err(FlagError::invalid(
                    "initial-cluster-state",
                    "expected new or existing",
                ));
            }
        };
        config.auth.cluster_key = cluster_key(given, config, members.len() > 1)?;
        (config.initial_cluster, config.join) = (None, Vec::new());
        if joins {
            members.remove(&config.name);
            config.join = members.into_values().collect();
        } else if config.auth.cluster_key.is_some() && (is_listed || !has_data) {
            let list = list.parse::<InitialCluster>();
            config.initial_cluster =
                Some(list.map_err(|error| FlagError::invalid("initial-cluster", error))?);
        }
        Ok(())
    }
}

/// Returns the first peer address of each member.
fn initial_cluster(
    given: &Given,
    config: &NodeConfig,
) -> Result<BTreeMap<String, String>, FlagError> {
    let (flag, mut members) = ("initial-cluster", BTreeMap::new());
    for member in given.list(flag) {
        let pair = member.split_once('=');
        let (name, url) =
            pair.ok_or_else(|| FlagError::invalid(flag, format!("{member:?} is not NAME=URL")))?;
        let url = Url::parse(flag, url)?;
        if url.has_tls != config.tls.peer.is_some() {
            let reason = format!("{member:?} has another scheme than --listen-peer-urls");
            return Err(FlagError::invalid(flag, reason));
        }
        members.entry(name.to_owned()).or_insert(url.authority);
    }
    Ok(members)
}

/// Returns the cluster key file; none when a single node keeps its own in the data directory.
fn cluster_key(
    given: &Given,
    config: &NodeConfig,
    is_needed: bool,
) -> Result<Option<PathBuf>, FlagError> {
    let named = given.text("cluster-key").map(PathBuf::from).or(config.auth.cluster_key.clone());
    let with_data = config.data_dir.join(CLUSTER_KEY_FILE);
    let with_peer_key =
        config.tls.peer.as_ref().map(|peer| peer.key.with_file_name(CLUSTER_KEY_FILE));
    match (named, with_peer_key) {
        (Some(named), _) => Ok(Some(named)),
        _ if with_data.exists() => Ok(is_needed.then_some(with_data)),
        (_, Some(path)) if path.exists() => Ok(Some(path)),
        (_, path) if is_needed => {
            Err(FlagError::NoClusterKey(path.unwrap_or(with_data).display().to_string()))
        }
        _ => Ok(None),
    }
}

fn refuse_etcd_data(config: &NodeConfig, is_alone: bool) -> Result<(), FlagError> {
    let member = config.data_dir.join("member");
    let has_etcds = member.join("snap").exists() || member.join("wal").exists();
    if !has_etcds || holds_data(&config.data_dir) {
        return Ok(());
    }
    let directory = config.data_dir.components().as_path().display().to_string();
    let ours = config.data_dir.components().as_path().join(INSIDE_ETCDS);
    let inside = quoted(&ours.display().to_string());
    if holds_data(&ours) {
        return Err(FlagError::EtcdDataAndOurs { directory, inside });
    }
    let credentials = if is_alone {
        ours.join("root-credentials.toml").display().to_string()
    } else {
        "root-credentials.toml".to_owned()
    };
    let mut words = vec!["--endpoints".to_owned(), config.advertised_peer(config.listen_peer)];
    words.extend(["--credentials".to_owned(), credentials]);
    if let Some(TlsSection { certificate, key, ca: Some(ca) }) = &config.tls.peer {
        for (flag, file) in [("--tls-ca", ca), ("--tls-cert", certificate), ("--tls-key", key)] {
            words.extend([flag.to_owned(), file.display().to_string()]);
        }
    }
    words.extend(["import", "--exact", "--from-etcd-snapshot", &directory].map(str::to_owned));
    let words: Vec<_> = words.iter().map(|word| quoted(word)).collect();
    let command = format!("chainfire {}", words.join(" "));
    Err(FlagError::EtcdData { directory, inside, command })
}

/// Returns the files of one side's TLS, which an https URL in `flag` needs.
fn certificate(given: &Given, side: &str, flag: &str) -> Result<TlsSection, FlagError> {
    let file = |name| given.text(&format!("{side}{name}-file")).map(PathBuf::from);
    let (Some(certificate), Some(key)) = (file("cert"), file("key")) else {
        return Err(FlagError::invalid(
            flag,
            format!("https needs --{side}cert-file and --{side}key-file"),
        ));
    };
    Ok(TlsSection { certificate, key, ca: file("trusted-ca") })
}

fn tls12_suites(given: &Given) -> Result<Option<Vec<String>>, FlagError> {
    let suites: Vec<_> = given.list("cipher-suites").into_iter().map(str::to_owned).collect();
    if let Some(wrong) = suites.iter().find(|suite| !suite.starts_with("TLS_")) {
        return Err(FlagError::invalid("cipher-suites", format!("unknown cipher suite {wrong:?}")));
    }
    match given.text("tls-min-version").unwrap_or("TLS1.2") {
        "TLS1.2" => Ok(Some(suites).filter(|suites| !suites.is_empty())),
        "TLS1.3" => Ok(Some(Vec::new())),
        _ => Err(FlagError::invalid("tls-min-version", "expected TLS1.2 or TLS1.3")),
    }
}

/// Reads a time such as `1h30m`. `of_number` converts one without a unit.
fn duration(
    given: &Given,
    flag: &str,
    of_number: impl Fn(u64) -> Duration,
) -> Result<Option<Duration>, FlagError> {
    let parse = |text: &str| text.parse().map(&of_number).or_else(|_| crate::input::duration(text));
    given.text(flag).map(parse).transpose().map_err(|error| FlagError::invalid(flag, error))
}

fn log_filter(level: &str) -> Result<String, FlagError> {
    let level = match level {
        "debug" | "info" | "warn" | "error" => level,
        "dpanic" | "panic" | "fatal" => "error",
        _ => return Err(FlagError::invalid("log-level", "expected debug, info, warn or error")),
    };
    Ok(crate::cli::logging::DEFAULT_FILTER.replacen("info", level, 1))
}

fn is_unspecified(address: &str) -> bool {
    address.parse::<SocketAddr>().is_ok_and(|address| address.ip().is_unspecified())
}

/// Returns an address at which this machine reaches a listener.
fn reachable(listener: SocketAddr) -> String {
    match listener.ip().is_unspecified() {
        true => format!("localhost:{}", listener.port()),
        false => listener.to_string(),
    }
}
