//! The flusher: the one thread that writes the state to the disk.
//!
//! It writes the gathered changes in one transaction, together with their position in the log.
//! After the commit it releases the memory and publishes the position as durable. The log is never
//! purged above that position, so changes that were not committed are applied again after a
//! restart.
//!
//! Between flushes it moves history from a snapshot file into the tables (`backfill_steps`) and
//! removes what was compacted (`compaction`).
//!
//! Failure: a failed transaction is final. It is reported, its changes stay readable in memory, the
//! store refuses to apply more, and the thread ends.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::JoinHandle;
use std::time::Duration;

use super::compaction::{compact_step, step_alone, step_beside_a_flush};
use crate::clock;
use crate::failpoint::crash_point;
use crate::runtime::panic_point;
use crate::storage::StorageError;
use crate::storage::layout::Table;
use crate::storage::layout::meta::{BackfillMark, CompactionProgress, StateMeta};
use crate::storage::state::records::backfill::{Backfill, revision_of};
use crate::storage::state::records::write::{Overflowed, TableWriter};
use crate::storage::state::shared::control::Work;
use crate::storage::state::shared::head::Frozen;
use crate::storage::state::shared::space::measure;
use crate::storage::state::shared::state_core::{FlushState, StateCore};

const NAME: &str = "state-flusher";
/// The flusher rests between two steps that move history from a file for this many times as long as
/// the one before took: it is at work on it for a fifth of the time at most. What was written
/// meanwhile follows with the least rest.
const SETTLE_REST_FACTOR: u32 = 4;
/// The longest rest. A step that took long because the disk or the machine stood still is no measure.
const SETTLE_REST_MAX: Duration = Duration::from_secs(2);

/// Starts the thread.
pub(crate) fn spawn(core: Arc<StateCore>) -> Result<JoinHandle<()>, StorageError> {
    core.fatal.clone().run_thread(NAME, move || run(&core))
}

fn run(core: &StateCore) {
    let outcome = catch_unwind(AssertUnwindSafe(|| work(core)));
    let outcome = outcome.unwrap_or(Err(StorageError::ThreadPanicked { name: NAME }));
    if let Err(error) = outcome {
        core.fail(error);
    }
}

fn work(core: &StateCore) -> Result<(), StorageError> {
    loop {
        panic_point();
        match core.control.wait(core.options.flush_interval) {
            Work::Flush => flush(core)?,
            Work::Backfill => backfill(core)?,
            Work::Compact => compact_alone(core)?,
            Work::Stop => return flush(core),
        }
    }
}

/// Writes what has gathered, if anything has.
fn flush(core: &StateCore) -> Result<(), StorageError> {
    let mut flushing = core.flushing();
    let frozen = core.whole_entries.between(|| core.freeze());
    // After an entry that ended halfway nothing is written: the next start applies it again.
    let Some(frozen) = frozen.flatten() else { return Ok(()) };
    let started = clock::monotonic();
    let removable = core.pins.limit(frozen.position.removable_revision());
    let (compaction, overflowed) = write(core, &frozen, &flushing, removable)?;
    flushing.compaction = compaction;
    if flushing.backfill.is_some() {
        flushing.diverted_bytes += frozen.bytes;
    }
    if let Some(missed) = &mut flushing.missed {
        missed.add(&frozen);
    }
    // Before the memory is let go: what was written is never counted in neither place.
    measure(core)?;
    release(core, &frozen, &overflowed);
    let changes = frozen.generation.read().changes();
    core.hooks.state_committed(changes, started.elapsed().as_secs_f64());
    let pending = flushing.compaction_pending(removable);
    core.control.set_compacting(pending.is_some());
    core.removed_revision.store(removable, Ordering::Relaxed);
    Ok(())
}

fn write(
    core: &StateCore,
    frozen: &Frozen,
    before: &FlushState,
    removable: u64,
) -> Result<(CompactionProgress, Vec<Overflowed>), StorageError> {
    let mut writer = TableWriter::begin(&frozen.tables)?;
    if before.backfill.is_some() {
        writer.divert_history();
    }
    let generation = frozen.generation.read();
    let overflowed = writer.write_generation(&generation)?;
    let compaction = match before.compaction_pending(removable) {
        Some(pending) => {
            let growable = core.measured.space(0).budget.growable;
            compact_step(&mut writer, pending, step_beside_a_flush(generation.changes(), growable))?
        }
        None => before.compaction,
    };
    writer.write_meta(&frozen.position.to_meta(compaction, before.backfill))?;
    crash_point("state.before_commit");
    writer.commit()?;
    crash_point("state.after_commit");
    Ok((compaction, overflowed))
}

/// What was frozen is on the disk: lets the memory go and tells everybody.
fn release(core: &StateCore, frozen: &Frozen, overflowed: &[Overflowed]) {
    core.head_mut().release();
    if !overflowed.is_empty() {
        let mut sessions = core.sessions.write();
        for (client, sequence) in overflowed {
            sessions.release_response(*client, *sequence);
        }
    }
    core.unflushed_bytes.fetch_sub(frozen.bytes, Ordering::AcqRel);
    core.durable.send_replace(frozen.position.applied);
}

/// Moves some history into the tables, in a transaction of its own. The position in the tables
/// stays.
fn backfill(core: &StateCore) -> Result<(), StorageError> {
    let started = clock::monotonic();
    let mut flushing = core.flushing();
    let tables = Arc::clone(&core.head().tables);
    let (Some(mark), Some(backfill)) = (flushing.backfill, tables.backfill()) else {
        core.control.set_backfilling(None);
        return Ok(());
    };
    let mut writer = TableWriter::begin(&tables)?;
    // Of what is written meanwhile more is taken back than came since the last step: it comes to an
    // end however much is written.
    let bytes_max = match mark.records {
        0 => core.options.backfill_step_bytes.max(flushing.diverted_bytes.saturating_mul(2)),
        _ => core.options.backfill_step_bytes,
    };
    let left = backfill_step(&mut writer, &backfill, mark, bytes_max)?;
    let meta = tables.meta(writer.txn())?;
    writer.write_meta(&StateMeta { backfill: left, ..meta })?;
    crash_point("state.before_settle_commit");
    writer.commit()?;
    crash_point("state.after_settle_commit");
    flushing.backfill = left;
    flushing.diverted_bytes = 0;
    let Some(left) = left else {
        TableWriter::repeat_commit(&tables)?;
        tables.set_backfill(None);
        flushing.epoch.remove_backfill();
        drop(flushing);
        core.resume();
        return Ok(());
    };
    let factor = if left.records > 0 { SETTLE_REST_FACTOR } else { 0 };
    let rest = (clock::monotonic().duration_since(started) * factor).min(SETTLE_REST_MAX);
    core.control.set_backfilling(Some(rest.max(core.options.backfill_rest)));
    Ok(())
}

/// One step of compaction in a transaction of its own. The position in the tables stays.
fn compact_alone(core: &StateCore) -> Result<(), StorageError> {
    let mut flushing = core.flushing();
    let tables = Arc::clone(&core.head().tables);
    let mut writer = TableWriter::begin(&tables)?;
    let mut meta = tables.meta(writer.txn())?;
    let removable = core.pins.limit(meta.removable_revision());
    core.removed_revision.store(removable, Ordering::Relaxed);
    let Some(pending) = flushing.compaction_pending(removable) else {
        core.control.set_compacting(false);
        return Ok(());
    };
    let versions = step_alone(core.measured.space(0).budget.growable);
    meta.compaction = compact_step(&mut writer, pending, versions)?;
    writer.write_meta(&meta)?;
    crash_point("state.before_compaction_commit");
    writer.commit()?;
    crash_point("state.after_compaction_commit");
    flushing.compaction = meta.compaction;
    measure(core)?;
    Ok(())
}

/// Moves records of `backfill` from `mark` on, about `bytes_max` of them, and when there are none,
/// those of `recent`. Returns what is left; none when all of it is in its place.
pub(crate) fn backfill_step(
    writer: &mut TableWriter<'_>,
    backfill: &Backfill,
    mark: BackfillMark,
    bytes_max: usize,
) -> Result<Option<BackfillMark>, StorageError> {
    if mark.records > 0 {
        return move_from_file(writer, backfill, mark, bytes_max).map(Some);
    }
    let is_all = writer.take_back_history(bytes_max)?;
    Ok((!is_all).then_some(mark))
}

fn move_from_file(
    writer: &mut TableWriter<'_>,
    backfill: &Backfill,
    mut mark: BackfillMark,
    bytes_max: usize,
) -> Result<BackfillMark, StorageError> {
    let file = backfill.file();
    let mut bytes = 0;
    let mut place = backfill.place_of(mark.next).unwrap_or(0);
    while let Some(chunk) = backfill.chunk(place)? {
        let mut records = chunk.records();
        while let Some((key, value)) = file.next_record(&mut records)? {
            let revision = revision_of(file, key)?;
            if revision < mark.next {
                continue;
            }
            mark.next = revision;
            if bytes >= bytes_max {
                return Ok(mark);
            }
            writer.append(Table::History, key, value)?;
            bytes += key.len() + value.len();
            mark.records = mark.records.checked_sub(1).ok_or_else(|| miscounted(backfill))?;
        }
        place += 1;
    }
    if mark.records == 0 { Ok(mark) } else { Err(miscounted(backfill)) }
}

fn miscounted(backfill: &Backfill) -> StorageError {
    backfill.file().contradiction("it has another number of versions than the state was built with")
}
