//! Uploads the applied log on the leader, and follows the archive's end on the other members.

use std::mem;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::{Archiver, Failure};
use crate::entropy;
use crate::rpc::peer::ForwardedWrite;
use crate::storage::archive::{Archive, ArchiveError, LogName, LogObject, Name, OBJECT_BYTES};
use crate::types::archive::Point;
use crate::types::entry_commands::commands_of;
use crate::types::{LogCommand, LogEntry, LogEntryPayload, LogOperation, Operation, StoreId};

const OTHER_HISTORY: &str = "the archive belongs to another history";

const TICK: Duration = Duration::from_millis(100);

/// The minimum interval between two uploads that are not full. Even with a failover, less than 10 s
/// of writes can be lost.
const UPLOAD_INTERVAL: Duration = Duration::from_secs(2);

/// How often a follower lists the archive while it has revisions that are not archived.
const FOLLOW_INTERVAL: Duration = Duration::from_secs(5);

/// How often a follower lists the archive while only entries without a revision are missing from
/// it. The leader may not upload those for a long time.
const IDLE_FOLLOW_INTERVAL: Duration = Duration::from_secs(300);

/// How long the leader may take to confirm that it has every committed entry.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(5);

/// The size added to each entry besides its commands. It bounds the number of entries in an object.
const ENTRY_OVERHEAD_BYTES: usize = 256;

/// The entries that have been read from the log but not yet uploaded.
#[derive(Default)]
struct Batch {
    entries: Vec<LogEntry>,
    bytes: usize,
    /// Lease renewals and elections alone cause no upload.
    has_write: bool,
}

impl Archiver {
    pub(super) async fn archive_log(&self, archive: &Archive) {
        let mut due = Instant::now();
        loop {
            let outcome = if self.uploads() {
                self.lead(archive).await
            } else {
                self.follow(archive, &mut due).await
            };
            self.record_outcome(|it| &mut it.log_error, outcome).await;
        }
    }

    async fn follow(&self, archive: &Archive, due: &mut Instant) -> Result<(), Failure> {
        let is_behind = |tail: LogName| {
            tail.last < self.applied_index()
                && (tail.point.revision < self.handles.raft.applied_revision()
                    || Instant::now() >= *due)
        };
        if self.tail().is_none_or(is_behind) {
            self.find_end(archive).await?;
            *due = Instant::now() + IDLE_FOLLOW_INTERVAL;
        }
        let _elapsed =
            tokio::time::timeout(FOLLOW_INTERVAL, self.handles.raft.leadership().until(true)).await;
        sleep(TICK).await;
        Ok(())
    }

    /// Finds the end of the archive. Returns its last object, if the local log continues it.
    async fn find_end(&self, archive: &Archive) -> Result<Option<Name>, Failure> {
        let (applied, purged, known) =
            (self.applied_index(), self.raft.purged_index().unwrap_or(0), self.tail());
        let from = known.map_or(purged, |tail| tail.last.max(purged));
        let mut catalog = archive.catalog_from(from, false).await?;
        if catalog.logs.is_empty() {
            catalog = archive.catalog_from(from, true).await?;
        }
        let progress = &mut self.record().progress.lock();
        catalog.logs.iter().for_each(|(log, bytes)| progress.add(*log, *bytes));
        let (end, last) = match (catalog.logs.last(), catalog.snapshots.last()) {
            (Some((log, _)), _) => (Some(Name::Log(*log)), log.last),
            (None, Some(point)) => {
                progress.add(after(*point), 0);
                (Some(Name::Snapshot(*point)), point.index)
            }
            (None, None) => (None, applied),
        };
        self.raft.hold_log_after(last);
        Ok(end)
    }

    /// Uploads until this member stops leading.
    async fn lead(&self, archive: &Archive) -> Result<(), Failure> {
        let mut tail = self.resume(archive).await?;
        let (mut batch, mut due) = (Batch::default(), Instant::now());
        while self.uploads() {
            self.fill(&mut batch, tail).await?;
            if batch.bytes >= OBJECT_BYTES || batch.has_write && Instant::now() >= due {
                due = Instant::now() + UPLOAD_INTERVAL;
                tail = self.upload(archive, tail, mem::take(&mut batch)).await?;
            } else {
                sleep(TICK).await;
            }
            if !batch.has_write {
                self.record_outcome(|it| &mut it.log_error, Ok(())).await;
            }
        }
        Ok(())
    }

    /// Uploads every applied write, if this member's log continues the archive.
    pub(super) async fn flush(&self, archive: &Archive) -> Result<(), Failure> {
        self.raft.trust().check_serves()?;
        self.mark();
        let end = self.find_end(archive).await?;
        let mut tail = end.and(self.tail()).ok_or("the log does not continue the archive")?;
        if let Some(Name::Log(log)) = end
            && self.differs(archive, log).await?
        {
            return Err(OTHER_HISTORY.into());
        }
        loop {
            let mut batch = Batch::default();
            self.fill(&mut batch, tail).await?;
            if !batch.has_write && batch.bytes < OBJECT_BYTES {
                return Ok(());
            }
            tail = self.upload(archive, tail, batch).await?;
        }
    }

    /// Reads entries until the batch is full, or reaches the last mark.
    async fn fill(&self, batch: &mut Batch, tail: LogName) -> Result<(), Failure> {
        let marked = self.record().timeline.lock().last().map_or(0, |point| point.index);
        while let next = tail.last + batch.entries.len() as u64 + 1
            && next <= marked
            && batch.bytes < OBJECT_BYTES
        {
            let entries = self.raft.read_log(next..marked + 1).await;
            if entries.is_empty() {
                return Err("the log has reached its size limit before it was archived".into());
            }
            batch.extend(entries);
        }
        Ok(())
    }

    /// Returns the log position that the next upload continues from.
    async fn resume(&self, archive: &Archive) -> Result<LogName, Failure> {
        let end = self.find_end(archive).await?;
        let deadline = Instant::now() + CONFIRM_TIMEOUT;
        self.handles.raft.read_barrier(deadline).await?;
        let applied = self.applied_index();
        // The histories diverge after --force-new-cluster, or when the disk of a single member is
        // rolled back.
        let has_diverged = match end {
            Some(Name::Log(log)) => log.last > applied || self.differs(archive, log).await?,
            Some(Name::Snapshot(point)) => point.index > applied,
            _ => false,
        };
        if has_diverged {
            let write =
                ForwardedWrite::of_cluster(LogOperation::ReplaceStoreId(StoreId(entropy::draw())));
            tracing::warn!(
                url = archive.url(),
                "the archive has entries that this cluster lacks; starting a new one beside it"
            );
            self.handles.raft.propose(&write, Instant::now() + CONFIRM_TIMEOUT).await?;
            return Err(OTHER_HISTORY.into());
        }
        let progress = &mut self.record().progress.lock();
        let start = LogName { first: applied + 1, last: applied, point: Point::default() };
        let tail = progress.tail.filter(|_| end.is_some()).unwrap_or(start);
        Ok(*progress.tail.insert(tail))
    }

    /// Returns whether the last entry of an object differs from that in this member's log.
    async fn differs(&self, archive: &Archive, log: LogName) -> Result<bool, ArchiveError> {
        let Some(own) = self.raft.read_log(log.last..log.last + 1).await.pop() else {
            return Ok(false);
        };
        match archive.get::<LogObject>(Name::Log(log)).await {
            Ok((object, _)) => Ok(object.entries.last() != Some(&own)),
            Err(error @ ArchiveError::Damaged { .. }) => {
                tracing::warn!(%error, "cannot read the end of the archive; taking a snapshot");
                self.record().progress.lock().needs_snapshot = true;
                Ok(false)
            }
            Err(error) => Err(error),
        }
    }

    async fn upload(
        &self,
        archive: &Archive,
        tail: LogName,
        batch: Batch,
    ) -> Result<LogName, ArchiveError> {
        let (first, last) = (tail.last + 1, tail.last + batch.entries.len() as u64);
        let marks = self.record().timeline.lock().within(first..=last);
        let name =
            LogName { first, last, point: marks.last().map_or(tail.point, |mark| mark.point) };
        let bytes =
            archive.put(Name::Log(name), LogObject { entries: batch.entries, marks }).await?;
        self.record().progress.lock().add(name, bytes);
        self.raft.hold_log_after(last);
        Ok(name)
    }

    fn tail(&self) -> Option<LogName> {
        self.record().progress.lock().tail
    }

    fn applied_index(&self) -> u64 {
        self.raft.applied_log_id().map_or(0, |it| it.index)
    }
}

/// Returns the name of an empty log object that follows `point`.
fn after(point: Point) -> LogName {
    LogName { first: point.index + 1, last: point.index, point }
}

impl Batch {
    /// Adds entries until the batch is full.
    fn extend(&mut self, entries: Vec<LogEntry>) {
        let is_renewal = |(command, _): (LogCommand, u8)| {
            matches!(command.operation.base(), Some(Operation::RenewLeases { .. }))
        };
        for entry in entries {
            if let LogEntryPayload::Commands(commands) = &entry.payload {
                self.bytes += commands.len();
                self.has_write = self.has_write
                    || !commands_of(commands)
                        .all(|it| it.and_then(LogCommand::decode).is_ok_and(is_renewal));
            }
            self.bytes += ENTRY_OVERHEAD_BYTES;
            self.entries.push(entry);
            if self.bytes >= OBJECT_BYTES {
                return;
            }
        }
    }
}
