//! Bounds the memory of the committed entries that wait to be applied.
//!
//! openraft reads 1,024 entries ahead of the state machine, whatever their size, which can be
//! gigabytes on a member that applies slowly. So the log gives it large entries without their
//! commands, and the state machine reads each of them again when it gets there.

use std::io;

use bytes::Bytes;
use openraft::{EntryPayload, RaftLogReader};

use super::{EncodedCommands, RaftEntry, TypeConfig};

/// Larger commands are not kept in memory while their entry waits.
const WAITING_BYTES_MAX: usize = 32 << 10;

/// Removes the commands of a large entry. No entry in the log has empty commands.
pub fn unload_if_large(mut entry: RaftEntry) -> RaftEntry {
    if let EntryPayload::Normal(EncodedCommands(commands)) = &mut entry.payload
        && commands.len() > WAITING_BYTES_MAX
    {
        *commands = Bytes::new();
    }
    entry
}

/// Returns the entry as it was before [`unload_if_large`].
///
/// # Errors
/// Fails if the entry cannot be read, or is no longer in the log.
pub async fn reload(
    entry: RaftEntry,
    mut log: impl RaftLogReader<TypeConfig>,
) -> io::Result<RaftEntry> {
    if !matches!(&entry.payload, EntryPayload::Normal(commands) if commands.0.is_empty()) {
        return Ok(entry);
    }
    let index = entry.log_id.index;
    let read = log.try_get_log_entries(index..=index).await?.pop();
    read.filter(|read| read.log_id == entry.log_id)
        .ok_or_else(|| io::Error::other(format!("committed log entry {index} is missing")))
}
