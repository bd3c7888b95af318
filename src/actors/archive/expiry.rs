//! Deletes what is older than the retention period. No wall clock decides that.

use std::time::Duration;

use tokio::time::Instant;

use super::check::Checks;
use super::inventory::State;
use super::{Archiver, Backoff, Failure};
use crate::storage::archive::{Archive, ArchiveError, Name};
use crate::types::archive::Point;

const RETRY_PAUSE_MAX: Duration = Duration::from_secs(3_600);

/// It retries on a schedule of its own, so that a store that refuses deletes delays no check.
#[derive(Default)]
pub(super) struct Expiry {
    backoff: Backoff,
    retry_at: Option<Instant>,
    /// The snapshot that remains, once it has been read back.
    verified: Option<Point>,
}

impl Archiver {
    pub(super) async fn expire(&self, archive: &Archive, checks: &mut Checks, expiry: &mut Expiry) {
        if self.config.archive_keep_s == 0 || expiry.retry_at.is_some_and(|at| Instant::now() < at)
        {
            return;
        }
        let outcome = self.delete_expired(archive, checks, &mut expiry.verified).await;
        let pause = expiry.backoff.after(outcome.is_ok(), RETRY_PAUSE_MAX);
        expiry.retry_at = Some(Instant::now() + pause);
        let outcome = outcome.map_err(|error| Failure::Expiry(Box::new(error)));
        self.record_outcome(|it| &mut it.expiry_error, outcome);
    }

    async fn delete_expired(
        &self,
        archive: &Archive,
        checks: &mut Checks,
        verified: &mut Option<Point>,
    ) -> Result<(), Failure> {
        let (keep, inventory) =
            (Duration::from_secs(self.config.archive_keep_s), &mut checks.inventory);
        let is_old = |point: &Point| inventory.snapshots[point].age_at(Instant::now()) >= keep;
        let Some(base) = inventory.usable().snapshots.into_iter().rfind(is_old) else {
            return Ok(());
        };
        let expired = inventory.listed().before(base);
        if expired.iter().all(Vec::is_empty) {
            return Ok(());
        }
        if *verified != Some(base) {
            archive.verify_snapshot(base).await.inspect_err(|error| {
                if matches!(error, ArchiveError::Damaged { .. }) && !error.lacks_key() {
                    inventory.set(Name::Snapshot(base), State::Damaged);
                }
            })?;
            *verified = Some(base);
        }
        self.wait_for_claim(archive).await?;
        checks.expect_expiry(base);
        for names in expired {
            archive.delete(names).await?;
        }
        tracing::info!(before = %base, "deleted the expired part of the archive");
        Ok(self.list(archive, checks).await?)
    }
}
