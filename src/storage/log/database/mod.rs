//! Log format 2, which releases 0.2 and 0.3 use: an LMDB database behind a journal of two segments.
//!
//! A node writes it for as long as it may be rolled back to those releases, and then converts it
//! (`convert`). A log has this format if its database file exists, or if it has no file of format
//! 3.

mod builder;
mod checkpointer;
pub(super) mod convert;
mod formats;
pub(super) mod journal;
pub(super) mod meta_layout;
mod reset;
mod tables;
mod writer;

use std::path::Path;

pub(in crate::storage) use builder::LogBuilder;
pub(super) use formats::check_formats;
pub(in crate::storage) use reset::reset;
pub(super) use tables::LogTables;
pub(super) use writer::DatabaseWriter;

use self::journal::{Journal, Replay};
use self::meta_layout::JournalRecord;
use super::options::LogOptions;
use super::recovered::{LostRecord, Recovered};
use super::segments;
use super::vote::VoteSlots;
use super::write::Write;
use crate::consensus::log_id_to_openraft;
use crate::entropy;
use crate::storage::names::{DATABASE, READERS};
use crate::storage::{StorageError, durable_file};
use crate::types::{LogId, Vote};

/// An open log whose writer has not started.
pub(super) struct Database {
    pub(super) tables: LogTables,
    journal: Journal,
    pub(super) recovered: Recovered,
}

/// Returns whether the log in `directory` has this format.
pub(super) fn is_in_use(directory: &Path) -> Result<bool, StorageError> {
    let exists = directory.join(DATABASE).try_exists();
    Ok(exists.map_err(|source| StorageError::io("list", directory, source))?
        || !segments::exist(directory)?)
}

/// Opens or creates the log and its vote.
pub(super) fn open(
    directory: &Path,
    options: &LogOptions,
) -> Result<(Database, (VoteSlots, Option<Vote>)), StorageError> {
    let tables = LogTables::open(directory, options)?;
    let new = tables.is_new()?;
    let vote = VoteSlots::open(directory, new)?;
    if new {
        tables.begin_log()?;
    }
    let journal = open_journal(directory, &tables, options)?;
    let recovered = tables.recover()?;
    // Remove the remains of an interrupted conversion.
    segments::remove_all(directory)?;
    Ok((Database { tables, journal, recovered }, vote))
}

/// Removes the files of this format, the database first. Does not sync the directory.
pub(super) fn remove(directory: &Path) -> Result<(), StorageError> {
    let names = [DATABASE, READERS, "journal.0", "journal.1"];
    names.iter().try_for_each(|name| durable_file::remove(&directory.join(name)))
}

/// Replaces the log by an empty one that starts after `applied` and reports lost entries.
pub(super) fn recreate(
    directory: &Path,
    options: &LogOptions,
    applied: LogId,
) -> Result<(), StorageError> {
    remove(directory)?;
    let tables = LogTables::open(directory, options)?;
    tables.begin_log()?;
    tables.replay(&[Write::Purge(log_id_to_openraft(&applied))], |record| {
        record.lost = Some(LostRecord { last: None });
    })?;
    tables.repeat_commit()
}

/// Replays the journal of the previous run into the tables, and starts a new journal.
fn open_journal(
    directory: &Path,
    tables: &LogTables,
    options: &LogOptions,
) -> Result<Journal, StorageError> {
    let checkpointed = tables.journal()?;
    let was_open = checkpointed.is_some_and(|checkpointed| !checkpointed.closed);
    let Replay { writes, sequence, mut loss, damaged } = match &checkpointed {
        Some(checkpointed) => journal::replay(directory, checkpointed)?,
        None => Replay::default(),
    };
    if !was_open {
        loss = journal::later_run(directory, checkpointed.as_ref())?;
    }
    if was_open || loss.is_some() {
        // After this commit the segments are no longer needed, and may be recreated.
        tables.replay(&writes, |record| {
            if let Some(loss) = &loss {
                let reason = format!("record {}: {}", loss.record, loss.reason);
                let lost = LostRecord { last: loss.last }.report(record.last, &reason, directory);
                record.lost = lost.map(|lost| lost.and(record.lost)).or(record.lost);
            }
            if let Some(journal) = &mut record.journal {
                (journal.sequence, journal.closed) = (sequence, true);
            }
        })?;
    }
    let (segment_bytes, salt) =
        (journal::segment_bytes(options.journal_segment_bytes), entropy::draw());
    let recreate = damaged || loss.is_some();
    let journal = Journal::create(directory, segment_bytes, salt, sequence, recreate)?;
    tables.replay(&[], |record| {
        record.journal = (segment_bytes > 0).then(|| JournalRecord {
            salt,
            segment_bytes: segment_bytes as u64,
            sequence,
            position: journal.position(),
            closed: false,
        });
    })?;
    // Without the salt no record can be replayed.
    tables.repeat_commit()?;
    Ok(journal)
}
