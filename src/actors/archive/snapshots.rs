//! Lists the archive. On the leader, also uploads snapshots and deletes expired objects.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::{Archiver, Failure, now_ms};
use crate::runtime::blocking;
use crate::storage::StorageError;
use crate::storage::archive::{Archive, ArchiveError, Catalog, Manifest, Name, OBJECT_BYTES};
use crate::storage::state::Export;
use crate::types::archive::Point;
use crate::types::snapshot_stream::StreamCursor;

const TICK: Duration = Duration::from_millis(250);

/// The maximum and the minimum interval between two full listings.
const LISTING_INTERVAL_S: u64 = 3_600;
const LISTING_PAUSE: Duration = Duration::from_secs(2);

/// A snapshot is due after this time, or after the retention period if that is shorter.
const SNAPSHOT_INTERVAL_S: u64 = 86_400;

/// A snapshot is also due when the log since the last one is larger than both this and the state.
const LOG_BYTES_MIN: u64 = 256 << 20;

impl Archiver {
    pub(super) async fn archive_snapshots(&self, archive: &Archive) {
        let (mut due, mut uploaded) = (Instant::now(), false);
        loop {
            sleep(TICK).await;
            let (uploads, has_tail) =
                (self.uploads(), self.record().progress.lock().tail.is_some());
            let is_continuous = self.record().progress.lock().is_continuous();
            let is_urgent = !is_continuous || uploads && (!uploaded || self.needs_snapshot());
            // A snapshot must not be older than the start of the log.
            if (has_tail || !uploads) && (Instant::now() >= due || has_tail && is_urgent) {
                let outcome = self.maintain(archive, uploads).await;
                let interval = if outcome.is_ok() { LISTING_INTERVAL_S } else { 60 };
                (due, uploaded) = (
                    Instant::now() + Duration::from_secs(self.at_most_retention(interval)),
                    uploads,
                );
                self.record_outcome(|it| &mut it.snapshot_error, outcome).await;
                sleep(LISTING_PAUSE).await;
            }
        }
    }

    async fn maintain(&self, archive: &Archive, uploads: bool) -> Result<(), Failure> {
        let mut catalog = self.list(archive).await?;
        if !uploads {
            return Ok(());
        }
        let is_continuous = self.record().progress.lock().is_continuous();
        if !is_continuous
            || self.needs_snapshot()
            || !self.has_current_snapshot(archive, &catalog).await?
        {
            let point = self.upload_snapshot(archive).await?;
            self.record().progress.lock().needs_snapshot = false;
            if let Some(chain) = catalog.chains().last().filter(|_| !is_continuous) {
                tracing::error!(from = %chain.range.to, to = %point, "the archive has a gap, which cannot be restored");
                self.metrics.archive_gap();
            }
            catalog = self.list(archive).await?;
        }
        let keep_ms = self.config.archive_keep_s.saturating_mul(1_000);
        if let Some(base) =
            catalog.oldest_needed(now_ms().saturating_sub(keep_ms)).filter(|_| keep_ms > 0)
        {
            if let Err(error) = archive.verify_snapshot(base).await {
                let is_damaged = matches!(error, ArchiveError::Damaged { .. });
                self.record().progress.lock().needs_snapshot |=
                    is_damaged && catalog.snapshots.last() == Some(&base);
                return Err(format!(
                    "nothing expires, because the snapshot that would remain is unreadable: {error}"
                )
                .into());
            }
            for names in catalog.before(base) {
                archive.delete(names).await?;
            }
            tracing::info!(before = %base, "deleted the expired part of the archive");
            self.list(archive).await?;
        }
        Ok(())
    }

    async fn list(&self, archive: &Archive) -> Result<Catalog, ArchiveError> {
        let before = self.record().progress.lock().tail;
        let catalog = archive.catalog().await?;
        let progress = &mut self.record().progress.lock();
        // The listing must contain everything up to the earlier tail, so that a deleted object
        // shows up as a gap.
        if let (Some(before), Some(tail)) = (before, &mut progress.tail) {
            tail.first = tail.first.max(before.last + 1);
        }
        progress.chains = catalog.chains();
        let newest = catalog.snapshots.last().map_or(0, |it| it.index);
        progress.log_bytes = catalog.after(newest).iter().map(|(_, bytes)| bytes).sum();
        Ok(catalog)
    }

    fn needs_snapshot(&self) -> bool {
        let (state_bytes, progress) =
            (self.raft.state().space(0).used_bytes, self.record().progress.lock());
        progress.needs_snapshot || progress.log_bytes > state_bytes.max(LOG_BYTES_MIN)
    }

    /// Returns whether the newest snapshot is complete, encrypted as configured, and recent or
    /// unchanged.
    async fn has_current_snapshot(
        &self,
        archive: &Archive,
        catalog: &Catalog,
    ) -> Result<bool, ArchiveError> {
        let Some(&newest) = catalog.snapshots.last() else { return Ok(false) };
        let is_old = now_ms().abs_diff(newest.time_ms) / 1_000
            >= self.at_most_retention(SNAPSHOT_INTERVAL_S);
        match archive.get::<Manifest>(Name::Snapshot(newest)).await {
            Ok(_) if is_old && !catalog.after(newest.index).is_empty() => Ok(false),
            Ok((Manifest { parts, .. }, is_sealed)) => Ok(is_sealed == self.config.archive_seal
                && (0..parts).all(|it| catalog.parts.binary_search(&(newest, it)).is_ok())),
            Err(ArchiveError::Damaged { .. }) => Ok(false),
            Err(error) => Err(error),
        }
    }

    async fn upload_snapshot(&self, archive: &Archive) -> Result<Point, Failure> {
        let export = Arc::new(self.handles.snapshot.open_export().await?);
        let index = export.header().last_log_id.map_or(0, |it| it.index);
        let point = Point { index, revision: export.header().revision, time_ms: now_ms() };
        let (mut cursor, mut parts) = (StreamCursor::default(), 0);
        while !export.ends_at(&cursor) {
            match self
                .upload_part(archive, Name::Part(point, parts), Arc::clone(&export), cursor)
                .await
            {
                Ok(next) => (cursor, parts) = (next, parts + 1),
                Err(error) => {
                    // Parts that cannot be deleted now expire with the next snapshot.
                    let _ =
                        archive.delete((0..parts).map(|it| Name::Part(point, it)).collect()).await;
                    return Err(error);
                }
            }
        }
        archive.put(Name::Snapshot(point), Manifest { head: export.head().clone(), parts }).await?;
        tracing::info!(%point, parts, "archived a snapshot");
        Ok(point)
    }

    /// Uploads one part of a snapshot, and returns the cursor of the next.
    async fn upload_part(
        &self,
        archive: &Archive,
        name: Name,
        export: Arc<Export>,
        mut cursor: StreamCursor,
    ) -> Result<StreamCursor, Failure> {
        let read = blocking(move || {
            let (mut pieces, mut bytes) = (Vec::new(), 0);
            while bytes < OBJECT_BYTES / 2 && pieces.len() < 8 && !export.ends_at(&cursor) {
                let piece = pieces.push_mut(export.piece(&cursor)?);
                (cursor, bytes) = (piece.next.clone(), bytes + piece.chunks.len());
            }
            Ok::<_, StorageError>((pieces, cursor))
        });
        let (pieces, next) =
            read.await.inspect_err(|error| self.raft.state().note_damage(error))?;
        archive.put(name, pieces).await?;
        Ok(next)
    }

    fn at_most_retention(&self, seconds: u64) -> u64 {
        Some(self.config.archive_keep_s)
            .filter(|keep| (1..seconds).contains(keep))
            .unwrap_or(seconds)
    }
}
