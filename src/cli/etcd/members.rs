//! Decides from etcd's flags whether a node bootstraps alone, bootstraps with others, or joins. As in
//! etcd, the `--initial-*` flags cannot keep a member that has data from starting.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use super::FlagError;
use super::flags::DISCOVERY;
use super::sources::FlagValues;
use super::urls::{PEER_PORT, address, urls};
use crate::actors::key_beside_peer_key;
use crate::auth::cluster_key::CLUSTER_KEY_FILE;
use crate::auth::{ClusterKey, IfExposed};
use crate::cli::parse::peer_url::DEFAULT_TOKEN;
use crate::cli::print::shell::quoted;
use crate::config::{InitialCluster, NodeConfig};
use crate::net::is_among;
use crate::storage::directory::takeover::{comes_from_etcd, has_etcd_data};
use crate::storage::directory::{holds_data, is_initialized};
use crate::types::etcd_records::{is_plain, normalized};

const LIST: &str = "initial-cluster";
const ADVERTISED: &str = "initial-advertise-peer-urls";

/// The usual name of a data directory inside etcd's.
const INSIDE_ETCDS: &str = "chainfire";

/// One item of `--initial-cluster`. A member may have several.
struct Listed<'a> {
    name: &'a str,
    url: String,
    address: String,
}

pub(super) fn configure(given: &FlagValues, config: &mut NodeConfig) -> Result<(), FlagError> {
    let has_data = is_initialized(&config.data_dir) || comes_from_etcd(&config.data_dir);
    if let Some(flag) = DISCOVERY.into_iter().find(|flag| given.text(flag).is_some() && !has_data) {
        let instead = "list the members in --initial-cluster";
        return Err(FlagError::Refused { flag: flag.to_owned(), instead });
    }
    let listed = listed(given).or_else(|error| has_data.then(Vec::new).ok_or(error))?;
    let mut members: BTreeMap<_, _> =
        listed.iter().rev().map(|it| (it.name.to_owned(), it.address.clone())).collect();
    let mut own_urls = urls(given, ADVERTISED)?;
    if own_urls.is_empty() {
        own_urls.extend(listed.iter().filter(|it| it.name == config.name).map(|it| it.url.clone()));
    }
    let advertised: Vec<_> = own_urls.iter().flat_map(|url| address(ADVERTISED, url)).collect();
    let own = members
        .get(&config.name)
        .filter(|own| advertised.contains(own) || !has_data && is_among(own, &advertised));
    let is_listed = own.is_some();
    if !is_listed && !members.is_empty() && !has_data {
        let reason = format!("it must list {:?} with a URL of --{ADVERTISED}", config.name);
        return Err(FlagError::invalid(LIST, reason));
    }
    let own = own.or(advertised.first()).cloned().unwrap_or_else(|| reachable(config.listen_peer));
    // Port 0 selects a new port at each start. A single member then advertises etcd's default.
    let own = match own.strip_suffix(":0") {
        Some(host) if members.len() <= 1 => format!("{host}:{PEER_PORT}"),
        _ => own,
    };
    own_urls.retain(|url| !url.ends_with(":0"));
    config.advertise_peer = Some(own.clone());
    config.advertise_client = Some(own.clone());
    members.insert(config.name.clone(), own);
    let mode = config.etcd_mode.get_or_insert_default();
    mode.peer_urls = own_urls;
    mode.plain_peers.extend(listed.into_iter().filter(|it| is_plain(&it.url)).map(|it| it.address));
    let is_alone = members.len() == 1;
    refuse_outdated_etcd_data(config)?;
    let joins = match given.text("initial-cluster-state").unwrap_or("new") {
        "new" => false,
        "existing" if !is_alone || has_data => true,
        "existing" => return Err(FlagError::invalid(LIST, "list the members to join")),
        _ => return Err(FlagError::invalid("initial-cluster-state", "expected new or existing")),
    };
    config.auth.cluster_key = key_file(given, config);
    let has_key_file = config.auth.cluster_key.is_some();
    config.etcd_mode.get_or_insert_default().has_generated_key =
        config.auth.cluster_key.as_deref().is_some_and(is_generated_key);
    if !(is_alone
        || has_key_file
        || config.shares_key()
        || config.data_dir.join(CLUSTER_KEY_FILE).exists())
    {
        return Err(FlagError::NoClusterKey);
    }
    let token = given.text("initial-cluster-token").filter(|token| *token != DEFAULT_TOKEN);
    config.initial_cluster = None;
    config.join = Vec::new();
    if joins {
        members.remove(&config.name);
        config.join = members.into_values().collect();
    } else if !is_alone || has_key_file || token.is_some() {
        let list: Vec<_> =
            members.iter().map(|(name, address)| format!("{name}={address}")).collect();
        config.initial_cluster = match InitialCluster::of_etcd(&list.join(","), token) {
            list if has_data => list.ok().filter(|_| is_listed || is_alone),
            list => Some(list.map_err(|error| FlagError::invalid(LIST, error))?),
        };
    }
    Ok(())
}

fn listed(given: &FlagValues) -> Result<Vec<Listed<'_>>, FlagError> {
    let items = given.list(LIST).into_iter().map(|item| {
        let malformed = || FlagError::invalid(LIST, format!("{item:?} is not NAME=URL"));
        let (name, url) = item.split_once('=').ok_or_else(malformed)?;
        Ok(Listed { name, url: normalized(url), address: address(LIST, url)? })
    });
    items.collect()
}

/// Returns the cluster key file outside the data directory, if the operator provided one.
fn key_file(given: &FlagValues, config: &NodeConfig) -> Option<PathBuf> {
    let named = given.text("cluster-key").map(PathBuf::from).or(config.auth.cluster_key.clone());
    let beside = key_beside_peer_key(config);
    named
        .or(beside.filter(|path| path.exists() && !config.data_dir.join(CLUSTER_KEY_FILE).exists()))
}

/// A pipe is left for the node, because it can be read only once. The node also reports errors.
fn is_generated_key(file: &Path) -> bool {
    file.is_file() && ClusterKey::load_as(file, IfExposed::Allow).is_ok_and(|key| key.is_shared())
}

/// After an import into a directory inside etcd's, etcd's files are outdated.
fn refuse_outdated_etcd_data(config: &NodeConfig) -> Result<(), FlagError> {
    let directory = config.data_dir.components().as_path();
    let ours = directory.join(INSIDE_ETCDS);
    if has_etcd_data(directory) && !holds_data(directory) && holds_data(&ours) {
        let inside = quoted(&ours.display().to_string());
        return Err(FlagError::EtcdDataAndOurs {
            directory: directory.display().to_string(),
            inside,
        });
    }
    Ok(())
}

/// Returns an address at which this machine reaches a listener.
fn reachable(listener: SocketAddr) -> String {
    if listener.ip().is_unspecified() {
        format!("localhost:{}", listener.port())
    } else {
        listener.to_string()
    }
}
