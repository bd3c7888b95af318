//! The scrub: a slow pass over everything that is stored, so that damage is found before somebody
//! needs what it is in, and before a second member has some.
//!
//! Soon after a start a thread of its own checks the state's pages and the log, whose damage no read would show.
//! After a rest it begins a pass: the pages of LMDB's file, every record of
//! every table, and the log. Then it rests, and begins anew. It
//! reads the tables a slice at a time, and no transaction is open between two slices, so no page is
//! kept from being used again. Its rate leaves the disk and the processor to others.
//!
//! What it adds to the checks of a read:
//! - the pages that no record's checksum covers (meta, branch and free pages, and what is before the
//!   records of a leaf) must fit together, as [`pages`](crate::storage::pages) says;
//! - the newest version of every key must be in the history;
//! - every table must have as many records as were written.
//!
//! Failure: damage in the state is told to the hooks, as a read tells it, and ends the pass. A log that is damaged says so
//! itself, as to whoever reads it. Whatever the system refuses is logged, and tried again by the next
//! pass.

use std::ops::Bound;
use std::sync::{Arc, Weak};
use std::thread::JoinHandle;
use std::time::Duration;

use crate::clock;
use crate::runtime::panic_point;
use crate::storage::StorageError;
use crate::storage::layout::{Place, Table};
use crate::storage::state::records::tables::Tables;
use crate::storage::state::shared::state_core::StateCore;

const NAME: &str = "state-scrub";
/// The rest before the pages and the log are looked at for the first time.
const FIRST_REST: Duration = Duration::from_millis(500);
/// Bytes read in one transaction, about.
const SLICE_BYTES: usize = 256 << 10;

/// Starts the thread; none when the options ask for no scrub.
pub(crate) fn spawn(core: Arc<StateCore>) -> Result<Option<JoinHandle<()>>, StorageError> {
    if core.options.scrub_bytes_per_second == 0 {
        return Ok(None);
    }
    core.fatal.clone().run_thread(NAME, move || run(&core)).map(Some)
}

fn run(core: &StateCore) {
    // What nobody reads until it is needed is looked at soon after a start; the records are checked
    // by every read, and a start has other things to do.
    if !core.scrub.rest(FIRST_REST.min(core.options.scrub_rest)) {
        return;
    }
    panic_point();
    match pages(core).and_then(|pass| if pass == Pass::Complete { log(core) } else { Ok(pass) }) {
        Ok(Pass::Complete) => {}
        Ok(Pass::Stopped) => return,
        Err(error) => {
            tracing::error!(%error, "the initial scrub was interrupted")
        }
    }
    while core.scrub.rest(core.options.scrub_rest) {
        let started = clock::monotonic();
        match pass(core) {
            Ok(Pass::Complete) => core.hooks.scrub_completed(started.elapsed().as_secs_f64()),
            Ok(Pass::Stopped) => return,
            Err(error) => tracing::error!(%error, "a scrub of the state was interrupted"),
        }
    }
}

/// How a pass ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Pass {
    Complete,
    Stopped,
}

fn pass(core: &StateCore) -> Result<Pass, StorageError> {
    // LMDB believes its pages: they are checked before it walks them for the records.
    if pages(core)? == Pass::Stopped || in_slices(core, records)? == Pass::Stopped {
        return Ok(Pass::Stopped);
    }
    let reader = core.head().tables.read()?;
    reader.tables().check_counts(reader.txn())?;
    drop(reader);
    log(core)
}

fn pages(core: &StateCore) -> Result<Pass, StorageError> {
    in_slices(core, |tables, cursor| tables.environment().check_pages(cursor, SLICE_BYTES))
}

/// Has `slice` read the tables part by part: it moves its cursor on and returns the bytes it has read,
/// none when there is nothing left. Begins anew when another state is installed meanwhile.
fn in_slices<C: Default>(
    core: &StateCore,
    slice: impl Fn(&Arc<Tables>, &mut C) -> Result<Option<usize>, StorageError>,
) -> Result<Pass, StorageError> {
    let (mut cursor, mut read) = (C::default(), Weak::new());
    loop {
        let tables = Arc::clone(&core.head().tables);
        if !read.ptr_eq(&Arc::downgrade(&tables)) {
            (cursor, read) = (C::default(), Arc::downgrade(&tables));
        }
        let Some(bytes) = slice(&tables, &mut cursor)? else { return Ok(Pass::Complete) };
        // They may be replaced, and closed, while this rests.
        drop(tables);
        if !rate_limiter(core, bytes) {
            return Ok(Pass::Stopped);
        }
    }
}

/// Where the pass over the records is.
#[derive(Debug, Default)]
struct RecordCursor {
    /// Which of [`Place::ALL`].
    place: usize,
    /// The last key that was read there.
    key: Option<Vec<u8>>,
}

/// Reads the next records; returns their bytes.
fn records(tables: &Arc<Tables>, cursor: &mut RecordCursor) -> Result<Option<usize>, StorageError> {
    let Some(&place) = Place::ALL.get(cursor.place) else { return Ok(None) };
    let reader = tables.read()?;
    let start = cursor.key.as_deref().map_or(Bound::Unbounded, Bound::Excluded);
    let mut bytes = 0;
    for record in tables.at(place).range(reader.txn(), (start, Bound::Unbounded))? {
        let (key, body) = record?;
        if place == Place::Of(Table::Keys) {
            reader.check_version(tables.decode_key(body)?.revision)?;
        }
        bytes += key.len() + body.len();
        if bytes >= SLICE_BYTES {
            cursor.key = Some(key.to_vec());
            return Ok(Some(bytes));
        }
    }
    (cursor.place, cursor.key) = (cursor.place + 1, None);
    Ok(Some(bytes))
}

fn log(core: &StateCore) -> Result<Pass, StorageError> {
    let Some(log) = core.scrub.log() else { return Ok(Pass::Complete) };
    match log.read_through(&|bytes| rate_limiter(core, bytes)) {
        Ok(true) => Ok(Pass::Complete),
        Ok(false) => Ok(Pass::Stopped),
        // A damaged log has told the node so, which stops.
        Err(error) => error.downcast::<StorageError>().map_or(Ok(Pass::Stopped), Err),
    }
}

/// Tells of what was read, and rests for as long as it should have taken; returns false when the
/// scrub is to end.
fn rate_limiter(core: &StateCore, bytes: usize) -> bool {
    core.hooks.scrubbed(bytes as u64);
    let rate = core.options.scrub_bytes_per_second as f64;
    core.scrub.rest(Duration::from_secs_f64(bytes as f64 / rate))
}
