//! Writes the steps of an exact import, one at a time and in the order of the history.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;

use super::super::job::Job;
use super::super::pair::shown;
use crate::cli::failure::CommandError;
use crate::client::{Error, Failure};
use crate::types::import::{KeyChange, STEP_ITEMS_MAX, Step};
use crate::types::{LeaseId, Revision};

/// A step is sent when it has so many bytes of keys and values.
const STEP_BYTES: usize = 1 << 20;

/// See the module.
pub(super) struct Writer {
    /// The store's position after the steps that were acknowledged.
    pub(super) next: Revision,
    /// Whether the changes are the first copy, which leaves out older versions.
    pub(super) has_gaps: bool,
    /// The leases that were imported, with their TTL in seconds.
    pub(super) leases: BTreeMap<LeaseId, i64>,
    changes: Vec<KeyChange>,
    bytes: usize,
}

impl Writer {
    pub(super) async fn begin(
        job: &Job<'_>,
        next: Revision,
        source: Vec<u64>,
    ) -> Result<Self, CommandError> {
        job.send(&Step::Begin { revision: next.main, source }).await?;
        Ok(Self { next, has_gaps: true, leases: BTreeMap::new(), changes: Vec::new(), bytes: 0 })
    }

    pub(super) async fn grant(
        &mut self,
        job: &mut Job<'_>,
        leases: &BTreeMap<LeaseId, i64>,
    ) -> Result<(), CommandError> {
        let leases: Vec<_> = leases.iter().map(|(id, ttl)| (*id, *ttl)).collect();
        for granted in leases.chunks(STEP_ITEMS_MAX) {
            job.send(&Step::Leases { granted: granted.to_vec(), removed: Vec::new() }).await?;
            self.leases.extend(granted.iter().copied());
            job.summary.leases = self.leases.len() as u64;
        }
        Ok(())
    }

    /// Removes leases that have ended in etcd. One that still has keys expires by itself.
    pub(super) async fn remove(
        &mut self,
        job: &mut Job<'_>,
        ended: &[LeaseId],
    ) -> Result<(), CommandError> {
        for removed in ended.chunks(STEP_ITEMS_MAX) {
            job.send(&Step::Leases { granted: Vec::new(), removed: removed.to_vec() }).await?;
        }
        let ended: BTreeSet<_> = ended.iter().collect();
        self.leases.retain(|id, _| !ended.contains(id));
        job.summary.leases = self.leases.len() as u64;
        Ok(())
    }

    /// Writes a change, sooner or later.
    pub(super) async fn push(
        &mut self,
        job: &mut Job<'_>,
        change: KeyChange,
    ) -> Result<(), CommandError> {
        let bytes = change.key.len() + change.value.len();
        if self.bytes + bytes > STEP_BYTES || self.changes.len() == STEP_ITEMS_MAX {
            self.flush(job).await?;
        }
        self.bytes += bytes;
        self.changes.push(change);
        Ok(())
    }

    pub(super) fn has_unwritten(&self) -> bool {
        !self.changes.is_empty()
    }

    /// Writes what was pushed.
    pub(super) async fn flush(&mut self, job: &mut Job<'_>) -> Result<(), CommandError> {
        let Some(first) = self.changes.first().map(|first| first.key.clone()) else {
            return Ok(());
        };
        let (mut next, count) = (self.next, self.changes.len() as u64);
        let pairs = self.changes.iter().filter(|change| change.version > 0).count() as u64;
        for change in &self.changes {
            let is_same = change.mod_revision == next.main;
            let sub = if is_same { next.sub.saturating_add(1) } else { 1 };
            next = Revision::new(change.mod_revision, sub);
        }
        let changes = mem::take(&mut self.changes);
        match job.send(&Step::Changes { next: self.next, has_gaps: self.has_gaps, changes }).await {
            Err(Error::Failed(failure @ (Failure::Operation(_) | Failure::NoSpace(_)))) => {
                let first = shown(&first);
                return Err(CommandError::Etcd(format!("{count} keys from {first} on: {failure}")));
            }
            sent => sent?,
        };
        (self.next, self.bytes) = (next, 0);
        match self.has_gaps {
            true => job.summary.imported += pairs,
            false => job.summary.changes += count,
        }
        Ok(())
    }

    /// Writes what was pushed, and brings the store to `revision` if it is not there.
    pub(super) async fn advance(
        &mut self,
        job: &mut Job<'_>,
        revision: u64,
    ) -> Result<(), CommandError> {
        self.flush(job).await?;
        if revision > self.next.main {
            job.send(&Step::Advance { next: self.next, revision }).await?;
            self.next = Revision::new(revision, 0);
        }
        Ok(())
    }

    /// Opens the store. Every lease in it has its whole TTL from then on.
    pub(super) async fn finish(self, job: &Job<'_>) -> Result<(), CommandError> {
        let mut leases: BTreeSet<_> = self.leases.into_keys().collect();
        leases.extend(job.client.leases().list().await?);
        job.send(&Step::Finish { next: self.next, leases: leases.into_iter().collect() }).await?;
        Ok(())
    }
}
