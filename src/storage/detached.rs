//! Data directories that hold a state but belong to no member yet: made from a snapshot file, or
//! from the copy of a stopped member's directory.
//!
//! A detached directory names its cluster and has [`NO_NODE`] for its node id. `serve` refuses it.
//! `serve --join` offers its state to the cluster, which gives the node an id;
//! [`create_open_or_adopt`] then writes that id into the directory. When the cluster's log no
//! longer reaches back to the state, [`empty`] removes the state first. A copied directory loses
//! the id of its original before anything else happens, so it is never mistaken for that member.
//!
//! # What must stay true
//! - Nothing counts that is in the log of a detached directory: committed entries are in the
//!   cluster's log, and the others must be forgotten. An empty log that begins behind the state
//!   replaces it.
//! - After a crash every step can be done again.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use super::directory::takeover::Takeover;
use super::directory::{is_made, log_link, remove_contents, restored};
use super::log::reset;
use super::migrate::prepare_directory;
use super::names::{LOG, STATE};
use super::repair::{DistrustMark, PeerBook};
use super::snapshot::SnapshotFile;
use super::state::{Founding, StateSummary, restore, summary_of};
use super::{DataDir, Identity, StorageError, stopped};
use crate::types::{ClusterId, NodeId};

/// The node id of a directory that belongs to no member yet. No member has it.
pub const NO_NODE: NodeId = 0;

/// Makes a data directory from a snapshot file: of a new cluster that is founded so, or detached.
/// It is a data directory only when this has succeeded. `listed` is the ID of the initial cluster that
/// its node may be started with. Blocks.
///
/// # Errors
/// `path` exists and is not empty; the file is damaged; the disk is full.
pub fn restore_snapshot(
    path: &Path,
    identity: Identity,
    map_bytes: u64,
    file: &SnapshotFile,
    founding: Option<Founding>,
    listed: Option<ClusterId>,
) -> Result<StateSummary, StorageError> {
    let node_id = identity.node_id;
    DataDir::create_filled(path, identity, |directory| {
        if let Some(Founding { members, .. }) = &founding {
            let peers = members.nodes.iter().map(|(id, node)| (*id, node.peer_addr.clone()));
            PeerBook::write(directory, &peers.collect())?;
        }
        let applied = restore(&directory.join(STATE), map_bytes, file, founding)?;
        reset(&directory.join(LOG), map_bytes, applied, node_id)?;
        listed.map_or(Ok(()), |listed| restored::write(directory, listed))?;
        summary_of(&directory.join(STATE), map_bytes)
    })
}

/// Creates the data directory of a member that has fenced etcd's files. The source takes its converted
/// state; any other member starts empty, and receives a snapshot. Blocks.
pub fn finish_takeover(
    takeover: &Takeover,
    identity: &Identity,
    peers: &BTreeMap<NodeId, String>,
    is_source: bool,
    map_bytes: u64,
) -> Result<(), StorageError> {
    takeover.finish(identity, |directory| {
        if is_source {
            let state = directory.join(STATE);
            fs::rename(takeover.staging().join(STATE), &state)
                .map_err(|source| StorageError::io("replace", &state, source))?;
            reset(
                &directory.join(LOG),
                map_bytes,
                summary_of(&state, map_bytes)?.applied,
                identity.node_id,
            )?;
        }
        PeerBook::write(directory, peers)
    })
}

/// Takes the copy of a stopped member's directory away from that member. Returns its cluster and
/// what its state says of itself. Blocks.
///
/// # Errors
/// The directory is in use, or none of ours, or it was copied while its node ran.
pub fn detach(
    path: &Path,
    name: &str,
    incarnation: u128,
    map_bytes: u64,
) -> Result<(ClusterId, StateSummary), StorageError> {
    prepare_directory(path, map_bytes, map_bytes)?;
    let directory = DataDir::open_existing(path)?;
    stopped::check(directory.path())?;
    check_trusted(&directory)?;
    let cluster_id = directory.identity().cluster_id;
    let identity = Identity { cluster_id, node_id: NO_NODE, incarnation, name: name.to_owned() };
    directory.set_identity(&identity)?;
    let held = forget_the_log(&directory, NO_NODE, map_bytes)?;
    Ok((cluster_id, held))
}

/// Which cluster the state in a detached directory is of, and what it says of itself. None when there is no
/// data directory at `path`, or one that is a node's. Blocks.
///
/// # Errors
/// The directory is in use, or damaged.
pub fn held(
    path: &Path,
    map_bytes: u64,
) -> Result<Option<(ClusterId, StateSummary)>, StorageError> {
    if !is_made(path) {
        return Ok(None);
    }
    let directory = DataDir::open_existing(path)?;
    let identity = directory.identity();
    if identity.node_id != NO_NODE {
        return Ok(None);
    }
    check_trusted(&directory)?;
    let held = summary_of(&directory.state_path(), map_bytes)?;
    directory.forget_claims()?;
    Ok(Some((identity.cluster_id, held)))
}

/// What a node does not trust is no beginning for another.
fn check_trusted(directory: &DataDir) -> Result<(), StorageError> {
    match DistrustMark::read(directory.path())? {
        None => Ok(()),
        Some(reason) => Err(StorageError::Distrusted { path: directory.path().to_owned(), reason }),
    }
}

/// Empties a detached directory whose state is of no use, so that the next open makes a new one;
/// one that was half emptied, too. One that is a node's by now stays as it is. Blocks.
///
/// # Errors
/// The directory is in use, or the disk's.
pub fn empty(path: &Path) -> Result<(), StorageError> {
    if is_made(path) {
        let directory = DataDir::open_existing(path)?;
        if directory.identity().node_id != NO_NODE {
            return Ok(());
        }
    }
    remove_contents(path)
}

/// Opens the data directory at `path` for a node that was given `identity` by its cluster, creating
/// it when there is none. A detached directory of that cluster becomes the node's own. Returns the
/// directory and whether it was created now. Blocks.
///
/// # Errors
/// As for [`DataDir::create_or_open`].
pub fn create_open_or_adopt(
    path: &Path,
    identity: Identity,
    map_bytes: u64,
) -> Result<(DataDir, bool), StorageError> {
    let (directory, fresh) = DataDir::create_among_others(path, || identity.clone())?;
    let found = directory.identity();
    if found.node_id != NO_NODE || found.cluster_id != identity.cluster_id {
        return Ok((directory, fresh));
    }
    forget_the_log(&directory, identity.node_id, map_bytes)?;
    directory.set_identity(&identity)?;
    drop(directory);
    DataDir::create_or_open(path, || identity)
}

fn forget_the_log(
    directory: &DataDir,
    node_id: NodeId,
    map_bytes: u64,
) -> Result<StateSummary, StorageError> {
    let held = summary_of(&directory.state_path(), map_bytes)?;
    directory.forget_claims()?;
    log_link::unlink(directory.path())?;
    reset(&directory.log_path(), map_bytes, held.applied, node_id)?;
    // The log begins behind the state, and so behind every snapshot but a new one.
    for path in [directory.snapshots_path(), directory.incoming_path()] {
        let failed = |source| StorageError::io("clear", &path, source);
        for entry in fs::read_dir(&path).map_err(failed)? {
            fs::remove_file(entry.map_err(failed)?.path()).map_err(failed)?;
        }
    }
    Ok(held)
}
