//! Data directories that hold a state but do not belong to a member yet. They are created from a
//! snapshot file, or from a copy of a stopped member's directory.
//!
//! A detached directory records its cluster, and has [`NO_NODE`] as its node ID. `serve` rejects
//! it. `serve --join` offers its state to the cluster, which assigns a node ID, and
//! [`create_open_or_adopt`] writes that ID into the directory. If the cluster's log no longer
//! reaches back to the state, [`empty`] removes the state first. A copied directory loses the ID of
//! its original before anything else happens, so it is never mistaken for that member.
//!
//! # Invariants
//! - The log of a detached directory is never used. Its committed entries are in the cluster's log,
//!   and the others must be discarded. It is replaced by an empty log that starts after the last
//!   applied entry.
//! - Every step can be repeated after a crash.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use super::directory::takeover::Takeover;
use super::directory::{format, is_initialized, log_link, remove_contents, restored};
use super::log::reset;
use super::migrate::prepare_directory;
use super::names::{LOG, STATE};
use super::repair::{DistrustMark, PeerBook};
use super::snapshot::SnapshotFile;
use super::state::{NewCluster, StateSummary, restore, summary_of};
use super::{DataDir, Identity, StorageError, stopped};
use crate::types::{ClusterId, LogId, NodeId};

/// The node ID of a detached directory. It is never assigned to a member.
pub const NO_NODE: NodeId = 0;

/// Creates a data directory from a snapshot file. With `new_cluster` it bootstraps a new cluster,
/// and without it the directory is detached. It becomes a valid data directory only if this
/// succeeds. `listed` is the ID of the initial cluster that its node may be started with. Blocks.
///
/// # Errors
/// `path` exists and is not empty, the file is corrupt, or the disk is full.
pub fn restore_snapshot(
    path: &Path,
    identity: Identity,
    map_bytes: u64,
    file: &SnapshotFile,
    new_cluster: Option<NewCluster>,
    listed: Option<ClusterId>,
) -> Result<StateSummary, StorageError> {
    let node_id = identity.node_id;
    DataDir::create_filled(path, identity, |directory| {
        if let Some(NewCluster { members, .. }) = &new_cluster {
            let peers = members.nodes.iter().map(|(id, node)| (*id, node.peer_addr.clone()));
            PeerBook::write(directory, &peers.collect())?;
        }
        let applied = restore(&directory.join(STATE), map_bytes, file, new_cluster)?;
        reset(&directory.join(LOG), applied, node_id)?;
        listed.map_or(Ok(()), |listed| restored::write(directory, listed))?;
        summary_of(&directory.join(STATE), map_bytes)
    })
}

/// Creates the data directory of a member that has fenced etcd's files. The source takes its
/// converted state; any other member starts empty, and receives a snapshot. Blocks.
pub fn finish_takeover(
    takeover: &Takeover,
    identity: &Identity,
    peers: &BTreeMap<NodeId, String>,
    changeover: Option<LogId>,
    is_source: bool,
    map_bytes: u64,
) -> Result<(), StorageError> {
    takeover.finish(identity, changeover, |directory| {
        if is_source {
            let state = directory.join(STATE);
            fs::rename(takeover.staging().join(STATE), &state)
                .map_err(|source| StorageError::io("replace", &state, source))?;
            reset(&directory.join(LOG), summary_of(&state, map_bytes)?.applied, identity.node_id)?;
        }
        PeerBook::write(directory, peers)
    })
}

/// Detaches the copy of a stopped member's directory from that member. Returns its cluster ID and a
/// summary of its state. Blocks.
///
/// # Errors
/// The directory is in use, is not a data directory, or was copied while its node was running.
pub fn detach(
    path: &Path,
    name: &str,
    incarnation: u128,
    map_bytes: u64,
) -> Result<(ClusterId, StateSummary), StorageError> {
    prepare_directory(path, map_bytes)?;
    let directory = DataDir::open_existing(path)?;
    stopped::check(directory.path())?;
    check_trusted(&directory)?;
    let cluster_id = directory.identity().cluster_id;
    let identity = Identity { cluster_id, node_id: NO_NODE, incarnation, name: name.to_owned() };
    directory.set_identity(&identity)?;
    let held = reset_log(&directory, NO_NODE, map_bytes)?;
    Ok((cluster_id, held))
}

/// Returns the cluster ID and the state summary of a detached directory. Returns `None` if there is
/// no data directory at `path`, or if it belongs to a node. Blocks.
///
/// # Errors
/// The directory is in use or corrupt.
pub fn inspect(
    path: &Path,
    map_bytes: u64,
) -> Result<Option<(ClusterId, StateSummary)>, StorageError> {
    if !is_initialized(path) {
        return Ok(None);
    }
    let directory = DataDir::open_existing(path)?;
    let identity = directory.identity();
    if identity.node_id != NO_NODE {
        return Ok(None);
    }
    check_trusted(&directory)?;
    let held = summary_of(&directory.state_path(), map_bytes)?;
    directory.clear_claims()?;
    Ok(Some((identity.cluster_id, held)))
}

/// Fails if the state is untrusted, because it must not seed another node.
fn check_trusted(directory: &DataDir) -> Result<(), StorageError> {
    match DistrustMark::read(directory.path())? {
        None => Ok(()),
        Some(reason) => Err(StorageError::Distrusted { path: directory.path().to_owned(), reason }),
    }
}

/// Empties a detached directory whose state cannot be used, so that the next open creates a new
/// one. Also completes an interrupted removal. A directory that belongs to a node is left
/// unchanged. Blocks.
///
/// # Errors
/// The directory is in use, or an I/O operation fails.
pub fn empty(path: &Path) -> Result<(), StorageError> {
    if is_initialized(path) {
        let directory = DataDir::open_existing(path)?;
        if directory.identity().node_id != NO_NODE {
            return Ok(());
        }
    }
    remove_contents(path)
}

/// Opens or creates the data directory at `path` for a node whose cluster assigned it `identity`.
/// The node adopts a detached directory of that cluster. Returns the directory and whether this
/// call created it. Blocks.
///
/// # Errors
/// As for [`DataDir::create_or_open`].
pub fn create_open_or_adopt(
    path: &Path,
    identity: Identity,
    map_bytes: u64,
) -> Result<(DataDir, bool), StorageError> {
    let (directory, fresh) = DataDir::create_allowing_foreign_files(path, || identity.clone())?;
    let found = directory.identity();
    if found.node_id != NO_NODE || found.cluster_id != identity.cluster_id {
        return Ok((directory, fresh));
    }
    reset_log(&directory, identity.node_id, map_bytes)?;
    directory.set_identity(&identity)?;
    drop(directory);
    DataDir::create_or_open(path, || identity)
}

fn reset_log(
    directory: &DataDir,
    node_id: NodeId,
    map_bytes: u64,
) -> Result<StateSummary, StorageError> {
    let held = summary_of(&directory.state_path(), map_bytes)?;
    directory.clear_claims()?;
    log_link::unlink(directory.path())?;
    format::raise(directory.path(), format::SEGMENTS_VERSION)?;
    reset(&directory.log_path(), held.applied, node_id)?;
    // The new log starts after the state, so it does not continue any existing snapshot.
    for path in [directory.snapshots_path(), directory.incoming_path()] {
        let failed = |source| StorageError::io("clear", &path, source);
        for entry in fs::read_dir(&path).map_err(failed)? {
            fs::remove_file(entry.map_err(failed)?.path()).map_err(failed)?;
        }
    }
    Ok(held)
}
