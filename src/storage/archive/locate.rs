//! Finds what a restore reads: the archive that a URL means, and the archives beside it.

use std::sync::Arc;

use super::requests::Retries;
use super::{Archive, ArchiveError, Bucket, Catalog, Manifest, Name, Target, object};
use crate::auth::ClusterKey;
use crate::storage::snapshot::SnapshotReader;
use crate::types::archive::Point;
use crate::types::{ClusterId, StoreId};

impl Bucket {
    /// Makes requests ride out minutes of errors. `report` receives messages about that.
    pub fn patient(self, report: fn(&str)) -> Self {
        let retries = Retries { report, reported: Default::default(), has_responded: false.into() };
        Self { retries: Some(Arc::new(retries)), ..self }
    }

    /// Returns the names of the directories below the URL.
    pub async fn directories(&self) -> Result<Vec<String>, ArchiveError> {
        let paths = self.children().await?;
        Ok(paths.iter().filter_map(|it| Some(it.filename()?.to_owned())).collect())
    }

    /// Takes the URL for a renamed copy of an archive, whose store ID is only in its objects. If no
    /// snapshot can be decoded, the ID is 0, and reading the archive reports the cause.
    pub async fn renamed_archive(&self, key: Option<&ClusterKey>) -> Result<Archive, ArchiveError> {
        let mut archive = self.archive(StoreId(0), key.cloned());
        archive.bucket = self.clone();
        for point in archive.snapshots().await?.snapshots.into_iter().rev() {
            let bytes = archive.download(Name::Snapshot(point)).await?;
            if let Ok(((store, ..), _)) = object::decode_any::<Manifest>(&bytes, key) {
                archive.store = store;
                break;
            }
        }
        Ok(archive)
    }
}

impl Archive {
    /// Returns the other archives under the URL that this one's cluster was given.
    pub async fn siblings(&self) -> Result<Vec<Archive>, ArchiveError> {
        let Some(prefix) = self.bucket.prefix.parent() else { return Ok(Vec::new()) };
        let parent = Bucket { prefix, ..self.bucket.clone() };
        let mut archives = parent.archives(self.key.as_deref()).await?;
        archives.retain(|it| it.bucket.prefix != self.bucket.prefix);
        Ok(archives)
    }

    /// Lists the snapshots, and omits the log before the one that `target` is restored from. A time
    /// needs the whole log, because a clock may have passed it twice.
    pub async fn catalog_for(&self, target: Target) -> Result<Catalog, ArchiveError> {
        let mut listed = self.list("snapshot", 0).await?;
        listed.extend(self.list("part", 0).await?);
        let catalog = Catalog::from_iter(listed).with_missing_parts(|_| None);
        let bases = catalog.loadable();
        let base = match target {
            Target::End => bases.last(),
            Target::Revision(revision) => bases.iter().rfind(|it| it.revision <= revision),
            _ => None,
        };
        let log = Catalog::from_iter(self.list("log", base.map_or(0, |it| it.index)).await?);
        Ok(Catalog { logs: log.logs, bytes: catalog.bytes.saturating_add(log.bytes), ..catalog })
    }

    /// Returns the ID of the cluster that wrote a snapshot.
    pub async fn cluster_id(&self, snapshot: Point) -> Result<ClusterId, ArchiveError> {
        let name = Name::Snapshot(snapshot);
        let (Manifest { head, .. }, _) = self.get(name).await?;
        let reader = SnapshotReader::open(&head.header[..]).map_err(|it| self.damaged(name, it))?;
        Ok(reader.header().cluster_id)
    }
}
