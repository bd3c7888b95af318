//! How far a member's log and database reach, for a comparison with those of another member.

use super::bolt::Bolt;
use super::{MemberDirectory, ReadError, Wal};
use crate::types::takeover::Anchor;
use crate::types::{LogId, Revision};

impl Wal {
    /// Returns the index of the last entry that this member knows to be committed.
    pub fn committed_index(&self) -> u64 {
        self.commit_index.min(self.last().index)
    }

    /// Identifies the entry at `index`. Returns `None` unless the log is complete from there on.
    pub fn anchor(&self, index: u64) -> Option<Anchor> {
        let entries = self.after(index.checked_sub(1)?).ok()?;
        // A snapshot from the leader leaves the entries that it has replaced in the files, and
        // later entries may follow them without a gap.
        let is_logged = |snapshot: &LogId| {
            entries.get((snapshot.index - index) as usize).is_some_and(|it| it.id == *snapshot)
        };
        let is_continuous = self.snapshots.iter().filter(|it| it.index >= index).all(is_logged);
        let entry = entries.first().filter(|_| is_continuous)?;
        Some(Anchor { id: entry.id, hash: blake3::hash(&self.data(entry).ok()?).into() })
    }
}

impl MemberDirectory {
    /// Returns the revision of the database, which may lack the last entries of the log.
    pub fn database_revision(&self) -> Result<u64, ReadError> {
        let last = Bolt::open(&self.database)?.last_key(b"key")?.unwrap_or_default();
        let last = last.first_chunk().copied().map_or(Revision::EMPTY_STORE, u64::from_be_bytes);
        Ok(last.max(self.backend.compact_revision))
    }
}
