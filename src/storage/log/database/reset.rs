//! Creates an empty log for a data directory whose state came from elsewhere.

use std::fs;
use std::path::Path;

use super::tables::LogTables;
use crate::consensus::log_id_to_openraft;
use crate::storage::StorageError;
use crate::storage::log::options::LogOptions;
use crate::storage::log::vote::VoteSlots;
use crate::storage::log::write::Write;
use crate::types::{LogId, NodeId, Vote};

/// Replaces the log in `directory` with an empty one in which the entries up to `applied` count as
/// purged. Idempotent. Blocks.
///
/// It records a vote for `node_id` in the term of the last entry. This keeps the node out of any
/// election in which it may have voted under another ID.
pub(crate) fn reset(
    directory: &Path,
    map_bytes: u64,
    applied: Option<LogId>,
    node_id: NodeId,
) -> Result<(), StorageError> {
    let failed = |source| StorageError::io("clear", directory, source);
    for entry in fs::read_dir(directory).map_err(failed)? {
        fs::remove_file(entry.map_err(failed)?.path()).map_err(failed)?;
    }
    let tables = LogTables::open(directory, &LogOptions { map_bytes, ..LogOptions::default() })?;
    let (mut vote, _none) = VoteSlots::open(directory, true)?;
    tables.begin_log()?;
    if let Some(applied) = applied {
        vote.save(Vote { term: applied.term, node_id, committed: false })?;
        tables.replay(&[Write::Purge(log_id_to_openraft(&applied))], |_| {})?;
    }
    tables.repeat_commit()
}
