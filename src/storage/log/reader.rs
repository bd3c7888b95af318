//! Reading entries: recent ones from memory, the others from the disk.
//!
//! A read sees the log as it was when it took the lock. It returns exactly those of the requested
//! entries that the log holds, without a gap: openraft's leader would otherwise replicate them at
//! wrong indexes.
//!
//! A read that fails because an entry is corrupt or missing is as fatal as a failed write, because
//! other members may rely on that entry.
//!
//! Segments are read on a thread for blocking tasks.

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, Range, RangeBounds};
use std::sync::Arc;

use futures_util::{Stream, StreamExt as _, stream};
use openraft::storage::RaftLogReader;

use super::log_core::{LockedState, LogCore};
use super::running::RunningLog;
use super::segments::PlannedRead;
use crate::consensus::{RaftEntry, RaftVote, TypeConfig, read_ahead};
use crate::runtime::blocking;
use crate::storage::StorageError;

/// The approximate number of bytes that the scrub reads at a time.
const SLICE_BYTES: usize = 256 << 10;

/// Reads one log. Cheap to clone; keeps the log open.
#[derive(Clone, Debug)]
pub struct LogReader {
    running: Arc<RunningLog>,
}

impl LogReader {
    pub(super) fn new(running: Arc<RunningLog>) -> Self {
        Self { running }
    }

    /// Verifies every entry on disk. `rate_limiter` receives an upper bound on the bytes read since
    /// its last call, and returns false to cancel. Returns whether the pass was completed.
    ///
    /// # Errors
    /// An entry is corrupt or missing, which is also reported as fatal, as for any read. Any
    /// other failure is only returned, as a [`StorageError`].
    pub fn verify_all(&self, rate_limiter: &dyn Fn(usize) -> bool) -> io::Result<bool> {
        let core = &self.running.core;
        match scrub(core, rate_limiter) {
            Ok(is_complete) => Ok(is_complete),
            Err(error) if error.is_damage() => Err(core.read_failed(error)),
            // A lack of file descriptors, for example, must not stop the node.
            Err(error) => Err(io::Error::other(error)),
        }
    }
}

impl RaftLogReader<TypeConfig> for LogReader {
    async fn try_get_log_entries<RB>(&mut self, range: RB) -> Result<Vec<RaftEntry>, io::Error>
    where
        RB: RangeBounds<u64> + Clone + Debug + Send,
    {
        let core = &self.running.core;
        read(core, usize::MAX, move |readable| intersection(&range, &readable))
            .await
            .map_err(|error| core.read_failed(error))
    }

    /// Streams the committed entries to apply. Fails if the start of the range is purged, because
    /// the state machine would otherwise skip entries. Large entries lack their commands (see
    /// [`read_ahead`]).
    async fn entries_stream<RB>(
        &mut self,
        range: RB,
    ) -> impl Stream<Item = Result<RaftEntry, io::Error>> + Send
    where
        RB: RangeBounds<u64> + Clone + Debug + Send,
    {
        let core = &self.running.core;
        let state = core.lock();
        let readable = readable(&state);
        let start = first_of(&range);
        let purged = state.purged.is_some() && start < readable.start.min(end_of(&range));
        let range = intersection(&range, &readable);
        drop(state);
        let failed = purged.then(|| core.read_failed(core.missing(start)));
        let page = Vec::new().into_iter();
        let pages = Pages { running: Arc::clone(&self.running), range, page, failed };
        // Apply polls the stream again after it has ended, so it must be fused.
        Box::pin(stream::unfold(pages, |mut pages| async { Some((pages.next().await?, pages)) }))
            .map(|entry| entry.map(read_ahead::unload_if_large))
            .fuse()
    }

    async fn read_vote(&mut self) -> Result<Option<RaftVote>, io::Error> {
        Ok(self.running.core.lock().vote)
    }

    /// Returns nothing if `start` is not in the log, because the caller needs entries that follow
    /// `start - 1`.
    async fn limited_get_log_entries(
        &mut self,
        start: u64,
        end: u64,
    ) -> Result<Vec<RaftEntry>, io::Error> {
        let core = &self.running.core;
        read_page(core, start..end).await.map_err(|error| core.read_failed(error))
    }
}

/// A range of committed entries that is read in pages, so that memory stays bounded however many
/// are to be applied. It ends at the first entry that cannot be read.
struct Pages {
    running: Arc<RunningLog>,
    /// The indexes that have not been read yet.
    range: Range<u64>,
    page: std::vec::IntoIter<RaftEntry>,
    /// An error to return before any entry.
    failed: Option<io::Error>,
}

impl Pages {
    /// Reads the next page. It has at least one entry, because committed entries are never
    /// truncated, and are not purged before they are applied.
    async fn read(&mut self) -> Result<Vec<RaftEntry>, StorageError> {
        let core = &self.running.core;
        let page = read_page(core, self.range.clone()).await?;
        if page.is_empty() {
            return Err(core.missing(self.range.start));
        }
        self.range.start += page.len() as u64;
        Ok(page)
    }

    async fn next(&mut self) -> Option<io::Result<RaftEntry>> {
        if let Some(error) = self.failed.take() {
            self.range.start = self.range.end;
            return Some(Err(error));
        }
        if let Some(entry) = self.page.next() {
            return Some(Ok(entry));
        }
        if self.range.is_empty() {
            return None;
        }
        match self.read().await {
            Ok(page) => {
                self.page = page.into_iter();
                self.page.next().map(Ok)
            }
            Err(error) => {
                self.range.start = self.range.end;
                Some(Err(self.running.core.read_failed(error)))
            }
        }
    }
}

/// The indexes that can be read.
fn readable(state: &LockedState) -> Range<u64> {
    state.first_index..state.last.map_or(state.first_index, |last| last.index + 1)
}

fn first_of(range: &impl RangeBounds<u64>) -> u64 {
    match range.start_bound() {
        Bound::Included(start) => *start,
        Bound::Excluded(start) => start.saturating_add(1),
        Bound::Unbounded => 0,
    }
}

fn end_of(range: &impl RangeBounds<u64>) -> u64 {
    match range.end_bound() {
        Bound::Included(end) => end.saturating_add(1),
        Bound::Excluded(end) => *end,
        Bound::Unbounded => u64::MAX,
    }
}

/// Returns the intersection of two ranges, which may be empty.
fn intersection(requested: &impl RangeBounds<u64>, readable: &Range<u64>) -> Range<u64> {
    let start = first_of(requested).max(readable.start);
    start..end_of(requested).min(readable.end).max(start)
}

/// Reads a bounded number of entries from the start of `range`. Returns nothing if the first is not
/// in the log.
async fn read_page(core: &LogCore, range: Range<u64>) -> Result<Vec<RaftEntry>, StorageError> {
    let choose = |readable: Range<u64>| {
        if readable.contains(&range.start) { intersection(&range, &readable) } else { 0..0 }
    };
    read(core, core.options.read_bytes_max, choose).await
}

/// Reads the range that `choose` selects from the readable entries. Returns as many entries from
/// its start as fit into `bytes_max`, and at least one.
async fn read(
    core: &LogCore,
    bytes_max: usize,
    choose: impl FnOnce(Range<u64>) -> Range<u64>,
) -> Result<Vec<RaftEntry>, StorageError> {
    let (start, (planned, mut entries)) = {
        let state = core.lock();
        let range = choose(readable(&state));
        (range.start, begin_read(core, &state, range, bytes_max))
    };
    if let Some(planned) = planned {
        let later = std::mem::replace(&mut entries, blocking(move || planned.run()).await?);
        entries.extend(later);
    }
    assert!(
        entries.iter().zip(start..).all(|(entry, index)| entry.log_id.index == index),
        "the entries from {start} on are read without a gap"
    );
    Ok(entries)
}

/// Returns the part of a read that must wait for the disk, and the entries after it.
fn begin_read(
    core: &LogCore,
    state: &LockedState,
    range: Range<u64>,
    bytes_max: usize,
) -> (Option<Box<PlannedRead>>, Vec<RaftEntry>) {
    let in_memory = state.tail.first_index().unwrap_or(range.end).clamp(range.start, range.end);
    if range.start == in_memory {
        return (None, state.tail.clone_range(range, bytes_max));
    }
    let recent = match bytes_max {
        usize::MAX => state.tail.clone_range(in_memory..range.end, bytes_max),
        _limited => Vec::new(),
    };
    // The read must be planned under the lock. The documentation of `log_core` explains why.
    (Some(Box::new(core.segments.plan(range.start..in_memory, bytes_max))), recent)
}

/// See [`LogReader::verify_all`].
fn scrub(core: &LogCore, rate_limiter: &dyn Fn(usize) -> bool) -> Result<bool, StorageError> {
    let mut rest = readable(&core.lock());
    loop {
        let planned = core.segments.plan_durable(rest.clone(), SLICE_BYTES);
        let entries = planned.map_or(Ok(Vec::new()), PlannedRead::run)?;
        let Some(last) = entries.last() else { return Ok(true) };
        rest.start = last.log_id.index + 1;
        if !rate_limiter(SLICE_BYTES) {
            return Ok(false);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_is_clamped_to_the_readable_entries() {
        let readable = 5..10;
        assert_eq!(intersection(&(0..20), &readable), 5..10);
        assert_eq!(intersection(&(7..=8), &readable), 7..9);
        assert_eq!(intersection(&(..), &readable), 5..10);
        assert_eq!(intersection(&(Bound::Excluded(6), Bound::Unbounded), &readable), 7..10);
        assert_eq!(intersection(&(0..=u64::MAX), &readable), 5..10);
        for nothing in [0..5, 10..20, 7..7] {
            assert!(intersection(&nothing, &readable).is_empty(), "{nothing:?}");
        }
        assert!(intersection(&(0..0), &(0..0)).is_empty());
    }
}
