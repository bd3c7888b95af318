//! Reads a snapshot's node registry, which identifies its store.

use std::io::Read;

use crate::storage::SnapshotError;
use crate::storage::layout::Table;
use crate::storage::layout::node_registry::{NODE_REGISTRY_KEY, decode_node_registry};
use crate::storage::snapshot::SnapshotReader;
use crate::types::{ClusterId, StoreRegistry};

/// Returns the index of a snapshot's last log entry and its node registry, or `None` if it belongs
/// to another cluster. Reads nearly all of `input`, because the registry follows the history.
///
/// # Errors
/// The snapshot is corrupt, or has a newer format.
pub fn read_node_registry(
    input: impl Read,
    cluster_id: ClusterId,
) -> Result<Option<(u64, StoreRegistry)>, SnapshotError> {
    let mut reader = SnapshotReader::open(input)?;
    if reader.header().cluster_id != cluster_id {
        return Ok(None);
    }
    let index = reader.header().last_log_id.map_or(0, |last| last.index);
    while let Some(mut chunk) = reader.next_chunk()? {
        while let Some((key, value)) = chunk.next_record()? {
            if chunk.table == Table::Meta && key == NODE_REGISTRY_KEY {
                let reason = "its node registry cannot be decoded";
                let registry = decode_node_registry(value);
                let registry = registry.map_err(|_| SnapshotError::Contradiction { reason })?;
                return Ok(Some((index, registry)));
            }
        }
    }
    Ok(Some((index, StoreRegistry::default())))
}

/// Returns the revision of a snapshot. Reads only its header.
///
/// # Errors
/// The header is corrupt, or has a newer format.
pub fn read_revision(input: impl Read) -> Result<u64, SnapshotError> {
    Ok(SnapshotReader::open(input)?.header().revision)
}
