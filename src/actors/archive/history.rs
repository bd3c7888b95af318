//! Keeps one history in one directory.
//!
//! Two histories share a store ID when a copy of a member's disk is started, when a disk is rolled
//! back, and after `--force-new-cluster`. Whichever finds the other's objects takes a new ID, and
//! with it a new directory. [`Claim`] explains why one of them does find the other's.

use std::collections::BTreeSet;
use std::time::Duration;

use serde::Serialize;
use tokio::time::Instant;

use super::record::Incident;
use super::{Archiver, Failure};
use crate::entropy;
use crate::storage::archive::times::has_commands;
use crate::storage::archive::{Archive, ArchiveError, Catalog, Claim, LogObject, Manifest, Name};
use crate::storage::snapshot::SnapshotReader;
use crate::types::{LogOperation, StoreId};

/// How long the leader may take to confirm that it has every committed entry.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(5);

/// How many of the newest unknown log objects are compared with the log. One would do, but for the
/// unconfirmed uploads of other members.
const COMPARED_MAX: usize = 4;

/// What a writer has established about the end of the archive.
#[derive(Default)]
pub(super) struct Compared {
    /// The end of the archive at the last comparison.
    index: Option<u64>,
    /// The objects from there on that belong to this history.
    pub(super) own: BTreeSet<Name>,
}

impl Archiver {
    /// Makes the leader the archive's writer. Returns `None` if another member was faster.
    pub(super) async fn become_writer(
        &self,
        archive: &Archive,
        compared: &mut Compared,
    ) -> Result<Option<Claim>, Failure> {
        let mut claim = self.held_claim(archive).await?;
        // This comes first too, so that an outdated copy never disturbs the writer.
        self.check_history(archive, compared).await?;
        if claim.is_none() {
            claim = archive.claim().await?;
            self.check_history(archive, compared).await?;
        }
        let progress = &mut self.record().progress.lock();
        progress.claim = claim;
        if claim.is_some() {
            progress.unconfirmed.clear();
        }
        Ok(claim)
    }

    /// Returns this member's claim if the archive still has it.
    pub(super) async fn held_claim(
        &self,
        archive: &Archive,
    ) -> Result<Option<Claim>, ArchiveError> {
        let Some(claim) = self.record().progress.lock().claim else { return Ok(None) };
        if archive.holds(claim).await? {
            return Ok(Some(claim));
        }
        self.record().progress.lock().claim.take_if(|it| *it == claim);
        Ok(None)
    }

    /// Uploads an object. Returns its size if the claim has outlasted the upload.
    pub(super) async fn put_claimed(
        &self,
        archive: &Archive,
        claim: Claim,
        name: Name,
        contents: impl Serialize + Send + 'static,
    ) -> Result<Option<u64>, ArchiveError> {
        self.record().progress.lock().unconfirmed.insert(name);
        let bytes = archive.put(name, contents).await?;
        if !archive.holds(claim).await? {
            return Ok(None);
        }
        self.record().progress.lock().unconfirmed.remove(&name);
        Ok(Some(bytes))
    }

    /// Continues from the end of the archive, or leaves it if it has another history.
    async fn check_history(
        &self,
        archive: &Archive,
        compared: &mut Compared,
    ) -> Result<(), Failure> {
        let end = archive.catalog_from(self.listing_start(compared.index), true).await?;
        self.handles.raft.read_barrier(Instant::now() + CONFIRM_TIMEOUT).await?;
        if let Some(foreign) = self.find_foreign(archive, &end, compared).await? {
            self.leave(archive, &end, foreign).await?;
            return Err(Failure::OtherHistory);
        }
        self.continue_from(&end);
        compared.index = self.tail().map(|tail| tail.last);
        compared.own.retain(|name| Some(name.index()) >= compared.index);
        Ok(())
    }

    /// Returns an object that contradicts what this member has applied, or goes beyond it.
    pub(super) async fn find_foreign(
        &self,
        archive: &Archive,
        end: &Catalog,
        compared: &mut Compared,
    ) -> Result<Option<Name>, ArchiveError> {
        let is_unknown = |name: &Name| !compared.own.contains(name);
        let logs = end.logs.iter().rev().map(|(log, _)| Name::Log(*log)).filter(is_unknown);
        let snapshot = end.snapshots.last().map(|it| Name::Snapshot(*it)).filter(is_unknown);
        let names = Vec::from_iter(logs.take(COMPARED_MAX).chain(snapshot));
        for name in names {
            match self.differs(archive, name).await {
                Ok(true) => return Ok(Some(name)),
                // Damage is reported and mended when the chain is read back.
                Ok(false) | Err(ArchiveError::Damaged { .. }) => compared.own.insert(name),
                Err(error) => return Err(error),
            };
        }
        Ok(None)
    }

    async fn differs(&self, archive: &Archive, name: Name) -> Result<bool, ArchiveError> {
        if name.index() > self.applied_index() {
            return Ok(true);
        }
        if let Name::Snapshot(point) = name {
            let Some(hash) = self.raft.state().hash_at(point.index) else { return Ok(false) };
            let (Manifest { head, .. }, _) = archive.get(name).await?;
            return Ok(
                SnapshotReader::open(&head.header[..]).is_ok_and(|it| it.header().hash != hash)
            );
        }
        let (LogObject { entries, .. }, _) = archive.get(name).await?;
        // Two histories can have the same blank entry at one index.
        for entry in [entries.last(), entries.iter().rfind(has_commands)] {
            let Some(entry) = entry else { continue };
            let index = entry.log_id.index;
            if self.raft.read_log(index..index + 1).await.first().is_some_and(|own| own != entry) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Withdraws the uploads that lost a race with the other history, and takes a new store ID.
    async fn leave(&self, archive: &Archive, end: &Catalog, foreign: Name) -> Result<(), Failure> {
        let own = self.record().progress.lock().unconfirmed.clone();
        // The other history may have continued from an upload that it has too.
        let is_replaced = |name: &Name| {
            let Name::Log(log) = name else { return true };
            let mut others = end.logs.iter().filter(|(it, _)| !own.contains(&Name::Log(*it)));
            others.any(|(it, _)| (it.first..=it.last).contains(&log.first))
        };
        let replaced = own.iter().copied().filter(is_replaced).collect();
        if let Err(error) = archive.delete(replaced).await {
            tracing::warn!(%error, "cannot withdraw the last upload");
        }
        let store = StoreId(entropy::draw());
        self.report(
            Incident::Fork,
            format!(
                "{} has writes that this cluster never made, perhaps from a copy of a member's \
                 disk; this cluster continues beside it, in the directory {store}",
                archive.url_of(foreign)
            ),
        );
        let deadline = Instant::now() + CONFIRM_TIMEOUT;
        self.handles.raft.propose_internal(LogOperation::ReplaceStoreId(store), deadline).await?;
        Ok(())
    }
}
