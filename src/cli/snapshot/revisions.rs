//! Finds the revisions that earlier restores of an archive have used.
//!
//! Every restored cluster archives beside its predecessors, so the bucket shows them. A member that
//! is restored after the others have started must ignore their archive, to choose the same bump.

use std::path::Path;

use super::archive::{find, rebuild};
use super::bump::Earlier;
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
    /// The bump that the flags ask for.
    pub(super) given: Option<u64>,
    pub(super) scratch: &'a Path,
}

impl NewMember<'_> {
    /// Returns what the clusters in and beside the archive at `url` have used.
    pub(super) async fn earlier_restores(
        &self,
        url: &ArchiveUrl,
        key: Option<&ClusterKey>,
        terminal: &Terminal,
    ) -> Result<Earlier, CommandError> {
        let (source, catalog) = find(url, key, Target::End).await?;
        // Credentials may be limited to the one directory, which must not prevent a restore.
        let latest = match latest_sibling(&source).await {
            Ok(latest) => latest,
            Err(error) => {
                terminal.warn(&format!("cannot check for earlier restores: {error}"));
                return Ok(Earlier::Unknown);
            }
        };
        let highest = highest_revision(&catalog);
        let Some((archive, catalog)) = latest.filter(|(_, it)| highest_revision(it) > highest)
        else {
            return Ok(Earlier::Reached(highest));
        };
        Ok(match self.bump_if_awaited(&archive, &catalog, terminal).await {
            Some(bump) => Earlier::AwaitsMember { bump },
            None => Earlier::Reached(highest_revision(&catalog)),
        })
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
        let cluster_id = archive.cluster_id(first).await.ok()?;
        let is_its_bump = |bump: &u64| {
            restored_cluster_id(members.cluster_id(), &self.file.digest(), *bump) == cluster_id
        };
        let bump = self.given.into_iter().chain([bump - bump % REVISION_STEP]).find(is_its_bump)?;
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
