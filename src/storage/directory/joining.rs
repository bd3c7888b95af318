//! `JOINING`: what a node must remember until it is a member.
//!
//! The file is written before the node first contacts the cluster, so that a node that crashes
//! during a join resumes the same join. It is removed once the node is a member. When a join fails,
//! the file is marked before anything is removed, so that the next start can complete an
//! interrupted removal.
//!
//! The record is stored as postcard in an envelope (see `envelope`). Fields may only be appended.

use std::path::Path;

use serde::{Deserialize, Serialize};

use super::{contents, format};
use crate::storage::names::JOINING;
use crate::storage::{StorageError, durable_file, envelope};
use crate::types::{ClusterId, JoinTicket};

/// The newest version of the file this release reads, and the one it writes.
const JOINING_VERSION: u8 = 1;

/// The persistent state of a joining node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Joining {
    /// Identifies the join, and becomes the incarnation of the directory.
    pub nonce: u128,
    /// The client addresses (`HOST:PORT`) of the members to contact.
    pub contacts: Vec<String>,
    /// Whether the node only fetches a snapshot and then waits to be added.
    pub waits: bool,
    /// The cluster ID and the ticket, once the cluster has assigned one.
    pub given: Option<(ClusterId, JoinTicket)>,
    /// Whether the directory's existing state must be removed, because the cluster's log does not
    /// continue it.
    pub empties: bool,
    /// Whether the join has failed, so that everything in the directory must be removed.
    pub discarded: bool,
}

impl Joining {
    /// The record of a directory that is being emptied.
    pub const DISCARDED: Self = Self {
        nonce: 0,
        contacts: Vec::new(),
        waits: false,
        given: None,
        empties: false,
        discarded: true,
    };

    /// Reads the record in `data_dir`. Returns `None` unless a join is in progress.
    ///
    /// # Errors
    /// The file is unreadable or corrupt.
    pub fn read(data_dir: &Path) -> Result<Option<Self>, StorageError> {
        let path = data_dir.join(JOINING);
        let Some(bytes) = durable_file::read(&path)? else { return Ok(None) };
        let record = envelope::unseal(JOINING_VERSION, &bytes)
            .map_err(|error| StorageError::envelope("the record of a join", &path, &error))?;
        Ok(Some(record))
    }

    /// Writes the record into `data_dir`, which is created if necessary. Durable on return.
    ///
    /// # Errors
    /// An I/O operation fails.
    pub fn write(&self, data_dir: &Path) -> Result<(), StorageError> {
        contents::create_directories(data_dir)?;
        durable_file::replace(&data_dir.join(JOINING), &envelope::seal(JOINING_VERSION, self))
    }

    /// Removes the record, once the node is a member.
    ///
    /// # Errors
    /// An I/O operation fails.
    pub fn complete(data_dir: &Path) -> Result<(), StorageError> {
        durable_file::remove(&data_dir.join(JOINING))?;
        durable_file::sync_directory(data_dir)
    }

    /// Removes everything that a failed join has created. The directory must not be in use.
    ///
    /// # Errors
    /// An I/O operation fails. The call can then be repeated.
    pub fn discard(mut self, data_dir: &Path) -> Result<(), StorageError> {
        self.discarded = true;
        self.write(data_dir)?;
        contents::remove_contents(data_dir)?;
        Self::complete(data_dir)
    }

    /// Returns whether `data_dir` is fully created, and so has an identity.
    pub fn is_initialized(data_dir: &Path) -> bool {
        format::is_initialized(data_dir)
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::storage::DataDir;
    use crate::storage::directory::identity::tests::identity;

    fn joining() -> Joining {
        Joining {
            nonce: 300,
            contacts: vec!["h:1".into()],
            waits: true,
            given: Some((ClusterId(0xC1), JoinTicket { join_id: 5, node_id: 4 })),
            empties: true,
            discarded: false,
        }
    }

    #[test]
    fn the_bytes_are_pinned() {
        let directory = tempfile::tempdir().unwrap();
        joining().write(directory.path()).unwrap();
        let bytes = fs::read(directory.path().join(JOINING)).unwrap();
        let body = [&[0xac, 2, 1, 3][..], b"h:1", &[1, 1, 0xC1, 1, 5, 4, 1, 0]].concat();
        assert_eq!((bytes[0], &bytes[5..]), (1, &body[..]));
        assert_eq!(Joining::read(directory.path()).unwrap(), Some(joining()));
    }

    #[test]
    fn a_directory_is_created_around_the_record_and_a_discarded_join_leaves_nothing() {
        let parent = tempfile::tempdir().unwrap();
        let path = parent.path().join("data");
        joining().write(&path).unwrap();
        assert!(!Joining::is_initialized(&path));
        let (directory, fresh) = DataDir::create_or_open(&path, identity).unwrap();
        assert!(fresh && Joining::is_initialized(&path));
        drop(directory);
        joining().discard(&path).unwrap();
        assert_eq!(fs::read_dir(&path).unwrap().count(), 0, "nothing is left");
    }

    #[test]
    fn completing_a_join_removes_its_record() {
        let directory = tempfile::tempdir().unwrap();
        joining().write(directory.path()).unwrap();
        Joining::complete(directory.path()).unwrap();
        Joining::complete(directory.path()).unwrap();
        assert_eq!(Joining::read(directory.path()).unwrap(), None);
    }
}
