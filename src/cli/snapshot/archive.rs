//! Reads an archive wherever a snapshot file is accepted, and implements `snapshot list`.

use std::io::{self, Write};
use std::path::Path;

use bytesize::ByteSize;
use serde_json::json;

use super::input::RestorePointArguments;
use crate::auth::ClusterKey;
use crate::cli::failure::CommandError;
use crate::cli::global::GlobalOptions;
use crate::cli::terminal::{Progress, Terminal};
use crate::config::ArchiveUrl;
use crate::node::REVISION_STEP;
use crate::storage::SnapshotFile;
use crate::storage::archive::{Archive, ArchiveError, Bucket, Catalog, Recovered, Target};
use crate::types::StoreId;

impl From<ArchiveError> for CommandError {
    fn from(error: ArchiveError) -> Self {
        Self::Refused(error.to_string())
    }
}

/// Returns the archives that have objects, the newest last.
async fn find_all(
    url: &ArchiveUrl,
    key: Option<&ClusterKey>,
) -> Result<Vec<(Archive, Catalog)>, CommandError> {
    let mut found = Vec::new();
    for archive in Bucket::open(url)?.archives(key).await? {
        let catalog = archive.catalog().await?;
        found.extend((catalog.bytes > 0).then_some((archive, catalog)));
    }
    found.sort_by_key(|(_, catalog)| catalog.snapshots.last().map(|it| it.time_ms));
    if found.is_empty() {
        Err(CommandError::Refused(format!("{url} holds no archive; check the URL")))
    } else {
        Ok(found)
    }
}

/// Returns the only archive at `url`. If there are several, the operator must choose, because the
/// newest may belong to a cluster that lost its data.
async fn find(
    url: &ArchiveUrl,
    key: Option<&ClusterKey>,
) -> Result<(Archive, Catalog), CommandError> {
    let [only] = find_all(url, key).await?.try_into().map_err(|all: Vec<_>| {
        CommandError::Usage(format!("{url} holds the archives of {} clusters; give one of the URLs that 'chainfire snapshot list' prints", all.len()))
    })?;
    Ok(only)
}

pub(in crate::cli) async fn recover(
    url: &ArchiveUrl,
    target: Target,
    key: Option<&ClusterKey>,
    scratch: &Path,
    terminal: &Terminal,
) -> Result<Recovered, CommandError> {
    let (archive, catalog) = find(url, key).await?;
    let mut progress = Progress::start("objects applied", None);
    let recovered = archive
        .recover(&catalog, target, scratch, &mut |done, all| {
            update_progress(&mut progress, done, all)
        })
        .await?;
    progress.finish();
    if !recovered.is_sealed {
        terminal
            .warn("the archive is not sealed, so anyone who can write to it could have changed it");
    }
    writeln!(io::stderr(), "reached {}", recovered.point)?;
    Ok(recovered)
}

/// Returns a snapshot of a point in the archive, in an anonymous file.
pub(super) async fn snapshot(
    url: &ArchiveUrl,
    point: &RestorePointArguments,
    key: Option<&ClusterKey>,
    scratch: &Path,
    terminal: &Terminal,
) -> Result<SnapshotFile, CommandError> {
    let target = point.to_time.map(Target::Time).or(point.to_revision.map(Target::Revision));
    let recovered = recover(url, target.unwrap_or(Target::End), key, scratch, terminal).await?;
    Ok(recovered.state.export(|_| false).await?)
}

/// Warns if another cluster under the same parent URL has passed the restored revision. The bump is
/// not raised automatically, because members restore at different times and must agree on it.
pub(super) async fn warn_of_reused_revisions(
    url: &ArchiveUrl,
    revision: u64,
    bump: u64,
    terminal: &Terminal,
) {
    let url = url.to_string();
    let parent = url.rsplit_once('/');
    let parent = parent.filter(|(_, id)| id.len() == 32 && id.parse::<StoreId>().is_ok());
    let Some(Ok(parent)) = parent.map(|(parent, _)| parent.parse()) else { return };
    let found = match find_all(&parent, None).await {
        Ok(found) => found,
        Err(error) => return terminal.warn(&format!("cannot check for earlier restores: {error}")),
    };
    let points = found.iter().flat_map(|(_, catalog)| {
        catalog.snapshots.iter().chain(catalog.logs.iter().map(|(log, _)| &log.point))
    });
    let highest = points.map(|point| point.revision).max().unwrap_or(0);
    if highest > revision.saturating_add(bump) {
        // A round number with a margin, since that cluster may still be written to.
        let needed = (highest - revision).saturating_add(REVISION_STEP / 2);
        let needed = needed.checked_next_multiple_of(REVISION_STEP).unwrap_or(needed);
        terminal.warn(&format!(
            "a cluster in {parent} has reached revision {highest}. If this restore replaces it, \
             revisions will repeat: delete the restored directory, and restore every member with \
             --new-cluster --bump-revision {needed}"
        ));
    }
}

/// Reads every object, and warns of gaps.
pub(super) async fn verify(
    url: &ArchiveUrl,
    key: Option<&ClusterKey>,
    terminal: &Terminal,
) -> Result<(), CommandError> {
    let (archive, catalog) = find(url, key).await?;
    let mut progress = Progress::start("objects verified", None);
    archive.verify(&catalog, &mut |done, all| update_progress(&mut progress, done, all)).await?;
    progress.finish();
    for pair in catalog.chains().windows(2) {
        terminal.warn(&format!(
            "nothing can be restored between {} and {}",
            pair[0].range.to, pair[1].range.from
        ));
    }
    Ok(())
}

pub(super) async fn list(
    global: &GlobalOptions,
    url: &ArchiveUrl,
    terminal: &mut Terminal,
) -> Result<(), CommandError> {
    for (archive, catalog) in find_all(url, None).await? {
        let (chains, mut lines, mut gaps) = (catalog.chains(), Vec::new(), Vec::new());
        for (index, chain) in chains.iter().enumerate() {
            lines.push(format!("  restorable  {} to {}", chain.range.from, chain.range.to));
            let next = chains.get(index + 1).map(|next| next.range.from);
            if let Some(to) = next.or(catalog.after(chain.last).last().map(|(log, _)| log.point)) {
                lines.push(format!("  gap         until {to}"));
                gaps.push(json!({ "from": chain.range.to, "to": to }));
            }
        }
        let (url, snapshots) = (archive.url(), catalog.snapshots.len());
        if global.json() {
            let ranges = Vec::from_iter(chains.iter().map(|chain| chain.range));
            terminal.json(&json!({ "url": url, "ranges": ranges, "gaps": gaps, "snapshots": snapshots, "size_bytes": catalog.bytes }))?;
        } else {
            terminal.line(url)?;
            terminal.line(format!(
                "  size        {}; snapshots: {snapshots}",
                ByteSize(catalog.bytes)
            ))?;
            lines.into_iter().try_for_each(|line| terminal.line(line))?;
        }
    }
    Ok(terminal.flush()?)
}

fn update_progress(progress: &mut Progress, done: u64, all: u64) {
    progress.set_total(all);
    progress.set(done);
}
