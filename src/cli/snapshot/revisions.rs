//! Chooses the revision bump of a restore from an archive, so that no revision is used twice.
//!
//! Every restored cluster archives beside its predecessors, so the bucket shows which revisions
//! were used. Members restore independently and must choose the same bump. It is therefore a round
//! number, and a member that is restored after the others have started ignores their archive.

use std::path::Path;

use super::archive::{find, rebuild};
use super::cleanup::Scratch;
use crate::auth::ClusterKey;
use crate::cli::failure::CommandError;
use crate::cli::terminal::Terminal;
use crate::config::{ArchiveUrl, InitialCluster};
use crate::node::{REVISION_STEP, restored_cluster_id};
use crate::storage::SnapshotFile;
use crate::storage::archive::{Archive, ArchiveError, Catalog, Target};

/// The member that is being restored.
pub(super) struct NewMember<'a> {
    pub(super) file: &'a SnapshotFile,
    pub(super) name: &'a str,
    pub(super) members: Option<&'a InitialCluster>,
    pub(super) scratch: &'a Path,
}

impl NewMember<'_> {
    /// Returns the bump that passes every cluster in and beside the archive at `url`.
    pub(super) async fn needed_bump(
        &self,
        url: &ArchiveUrl,
        key: Option<&ClusterKey>,
        terminal: &Terminal,
    ) -> Result<u64, CommandError> {
        let (source, catalog) = find(url, key, Target::End).await?;
        let revision = self.file.header().revision;
        // Credentials may be limited to the one directory, which must not prevent a restore.
        let latest = latest_sibling(&source).await.unwrap_or_else(|error| {
            terminal.warn(&format!(
                "cannot check for earlier restores; after one, give --generation: {error}"
            ));
            None
        });
        let mut highest = highest_revision(&catalog);
        if let Some((archive, catalog)) = latest.filter(|(_, it)| highest_revision(it) > highest) {
            if let Some(bump) = self.bump_if_awaited(&archive, &catalog, terminal).await {
                return Ok(bump);
            }
            highest = highest_revision(&catalog);
        }
        Ok(bump_above(highest, revision))
    }

    /// Returns the bump of the archive's cluster, if that was restored like this member and has not
    /// seen it yet. Where that is unknown, the member gets another cluster ID, which is safe.
    async fn bump_if_awaited(
        &self,
        archive: &Archive,
        catalog: &Catalog,
        terminal: &Terminal,
    ) -> Option<u64> {
        let members = self.members.filter(|it| it.members().len() > 1)?;
        let first = *catalog.snapshots.first()?;
        let bump = first.revision.checked_sub(self.file.header().revision)?;
        let bump = bump - bump % REVISION_STEP;
        let own = restored_cluster_id(members.cluster_id(), &self.file.digest(), bump);
        if archive.cluster_id(first).await.ok()? != own {
            return None;
        }
        let url = archive.url();
        terminal
            .note(&format!("{url} began at this point too; checking whether it awaits this node"));
        let rebuilt = rebuild(archive, catalog, Target::End, Scratch::inside(self.scratch).ok()?)
            .await
            .ok()?;
        let (id, _) = members.members().into_iter().find(|(_, it)| it.name == self.name)?;
        (rebuilt.state.is_member(id) && rebuilt.state.member(id).is_none()).then_some(bump)
    }
}

async fn latest_sibling(source: &Archive) -> Result<Option<(Archive, Catalog)>, ArchiveError> {
    let mut latest: Option<(Archive, Catalog)> = None;
    for archive in source.siblings().await? {
        let catalog = archive.catalog_for(Target::End).await?;
        if latest.as_ref().is_none_or(|(_, it)| highest_revision(it) < highest_revision(&catalog)) {
            latest = Some((archive, catalog));
        }
    }
    Ok(latest)
}

fn highest_revision(catalog: &Catalog) -> u64 {
    let points = catalog.snapshots.iter().chain(catalog.logs.iter().map(|(log, _)| &log.point));
    points.map(|point| point.revision).max().unwrap_or(0)
}

/// Leaves at least half a step for the writes that were not archived.
fn bump_above(highest: u64, revision: u64) -> u64 {
    let needed = highest.saturating_sub(revision).saturating_add(REVISION_STEP / 2);
    needed.checked_next_multiple_of(REVISION_STEP).unwrap_or(needed)
}
