//! Opens and converts etcd's data under a node's configuration, for a takeover and for its dry run.
//! Everything here blocks.

use std::path::Path;

use crate::auth::ClusterKey;
use crate::auth::cluster_key::CLUSTER_KEY_FILE;
use crate::config::NodeConfig;
use crate::etcd_files::convert::{self, ConvertError, Converted, Converter, EtcdData};
use crate::etcd_files::read::{Member, MemberDirectory};
use crate::node::limits::state_options;
use crate::storage::budget::{Usage, divide};
use crate::storage::log::overhead_bytes;
use crate::storage::{DataDir, Identity, StorageError};
use crate::types::{ClusterId, NodeId};

/// The source is the first node, which is the one that may generate the cluster key.
pub(super) const SOURCE_NODE: NodeId = 1;

/// Opens etcd's directory `member`.
pub fn open(config: &NodeConfig, member: &Path) -> Result<MemberDirectory, ConvertError> {
    let flags = config.etcd_flags();
    let etcd = MemberDirectory::open(member, flags.wal_dir.as_deref(), flags.learners_max)?;
    accept(config, etcd)
}

/// Refuses a directory that cannot be taken over with this configuration.
pub fn accept(config: &NodeConfig, etcd: MemberDirectory) -> Result<MemberDirectory, ConvertError> {
    let flags = config.etcd_flags();
    if etcd.membership.has_v2_keys {
        let problem = "keys of the v2 API are not supported; move their clients to v3, then delete \
                       them, and restart etcd on every member with --snapshot-count 1";
        return Err(ConvertError::Unfit(vec![problem.to_owned()]));
    }
    let members = if flags.forces_new_cluster { 1 } else { etcd.membership.members.len() };
    check_trust(config, members).map(|()| etcd)
}

/// Checks that the members can authenticate each other. Validating the flags is not enough, because
/// they need not list the other members.
pub fn check_trust(config: &NodeConfig, members: usize) -> Result<(), ConvertError> {
    let problem = "the members cannot authenticate each other; use https peer URLs with --peer-trusted-ca-file, \
        set ETCD_TRUST_NETWORK=true, or give every member --cluster-key FILE";
    let is_possible = members == 1 || config.shares_key() || has_key_file(config);
    is_possible.ok_or_else(|| ConvertError::Unfit(vec![problem.to_owned()]))
}

pub(super) fn has_key_file(config: &NodeConfig) -> bool {
    config.auth.cluster_key.is_some() || config.data_dir.join(CLUSTER_KEY_FILE).exists()
}

/// Describes the data to convert in case this member wins. It is listed first and as a voter,
/// because it must then be able to lead.
pub fn source_of(etcd: &MemberDirectory) -> EtcdData<'_> {
    let mut members = etcd.membership.members.clone();
    let id = etcd.wal.member_id;
    let mut own = members.remove(&id).or(etcd.membership.leaving.get(&id).cloned());
    own.iter_mut().for_each(|own: &mut Member| own.is_learner = false);
    let members = own.into_iter().chain(members.into_values()).collect();
    EtcdData {
        database: &etcd.database,
        path: &etcd.database_path,
        backend: &etcd.backend,
        wal: &etcd.wal,
        members,
    }
}

/// Converts the data into a new data directory, of which only the state is used.
pub fn convert(
    config: &NodeConfig,
    source: &EtcdData<'_>,
    into: &Path,
    key: &ClusterKey,
    progress: &dyn Fn(u64) -> bool,
) -> Result<Converted, ConvertError> {
    begin(config, source, into, progress)?.finish_with(source, key)
}

/// Begins a conversion in a directory that may hold an earlier one.
pub(super) fn begin_again(
    config: &NodeConfig,
    source: &EtcdData<'_>,
    into: &Path,
    progress: &dyn Fn(u64) -> bool,
) -> Result<Converter, ConvertError> {
    if into.exists() {
        std::fs::remove_dir_all(into).map_err(|error| StorageError::io("remove", into, error))?;
    }
    begin(config, source, into, progress)
}

fn begin(
    config: &NodeConfig,
    source: &EtcdData<'_>,
    into: &Path,
    progress: &dyn Fn(u64) -> bool,
) -> Result<Converter, ConvertError> {
    let identity = Identity {
        cluster_id: ClusterId(0),
        node_id: SOURCE_NODE,
        incarnation: 0,
        name: config.name.clone(),
    };
    let (directory, _) = DataDir::create_or_open(into, || identity)?;
    convert::begin(source, directory, state_options(config), progress)
}

/// Returns the store's size limit on a disk with this total and free space.
pub fn limit_on(config: &NodeConfig, total: u64, free: u64) -> u64 {
    let options = state_options(config);
    let quota = options.quota_bytes;
    let map = options.map_bytes;
    let log_max = options.log_bytes_max;
    let log_overhead = overhead_bytes(total);
    divide(&Usage { total, free, quota, map, log_max, log_overhead, ..Usage::default() })
        .limit_with_copies()
}
