//! `PEERS`: the last known peer addresses of the cluster's members.
//!
//! The state has the same addresses, and this file is the fallback for when the state is
//! unreadable. It is only a hint, because a node at any of these addresses must still authenticate
//! with the cluster key.
//!
//! The list of node IDs and addresses is stored as postcard in an envelope (see `envelope`).

use std::collections::BTreeMap;
use std::path::Path;

use crate::storage::names::PEERS;
use crate::storage::{StorageError, durable_file, envelope};
use crate::types::NodeId;

/// The newest version of the file this release reads, and the one it writes.
pub(in crate::storage) const PEERS_VERSION: u8 = 1;

/// The `PEERS` file of a data directory.
#[derive(Clone, Copy, Debug)]
pub struct PeerBook;

impl PeerBook {
    /// Returns the last known address (`HOST:PORT`) of each member. The result is empty if the file
    /// is missing or corrupt.
    ///
    /// # Errors
    /// An I/O operation fails.
    pub fn read(data_dir: &Path) -> Result<BTreeMap<NodeId, String>, StorageError> {
        let path = data_dir.join(PEERS);
        let Some(bytes) = durable_file::read(&path)? else { return Ok(BTreeMap::new()) };
        Ok(envelope::unseal(PEERS_VERSION, &bytes).unwrap_or_else(|error| {
            tracing::warn!(path = %path.display(), %error, "the peers' addresses cannot be read");
            BTreeMap::new()
        }))
    }

    /// Records the address of each member. Durable on return. Blocks.
    ///
    /// # Errors
    /// An I/O operation fails.
    pub fn write(data_dir: &Path, peers: &BTreeMap<NodeId, String>) -> Result<(), StorageError> {
        durable_file::replace(&data_dir.join(PEERS), &envelope::seal(PEERS_VERSION, peers))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_of_a_peer_book_are_pinned_and_a_corrupt_one_reads_as_empty() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join(PEERS);
        assert_eq!(PeerBook::read(directory.path()).unwrap(), BTreeMap::new());
        let peers = BTreeMap::from([(1, "h:1".to_owned()), (300, "h:2".to_owned())]);
        PeerBook::write(directory.path(), &peers).unwrap();
        let mut bytes = std::fs::read(&path).unwrap();
        assert_eq!(bytes[0], 1);
        assert_eq!(bytes[5..], [&[2, 1, 3][..], b"h:1", &[0xac, 2, 3], b"h:2"].concat());
        assert_eq!(PeerBook::read(directory.path()).unwrap(), peers);
        bytes[8] ^= 1;
        std::fs::write(&path, bytes).unwrap();
        assert_eq!(PeerBook::read(directory.path()).unwrap(), BTreeMap::new());
    }
}
