//! The `BACKUPS` file in the data directory, which caches the lineage of each backup. Everything
//! here blocks.
//!
//! Determining a backup's lineage means reading it, so that is done only once. The catalog lives in
//! the data directory so that a node that has lost its data no longer treats the backups as its
//! own. If the catalog is missing or corrupt, the node just reads the backups again.
//!
//! On disk: an envelope around a map from file name to [`Stamp`] and [`Lineage`], in postcard.

use std::collections::BTreeMap;
use std::fs::Metadata;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::lineage::Lineage;
use crate::storage::directory::is_initialized;
use crate::storage::names::BACKUPS;
use crate::storage::{durable_file, envelope};

const VERSION: u8 = 1;

/// Detects that a file was replaced under the same name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Stamp {
    bytes: u64,
    /// Seconds and nanoseconds since 1970.
    modified: (i64, i64),
}

impl From<&Metadata> for Stamp {
    fn from(file: &Metadata) -> Self {
        Self { bytes: file.len(), modified: (file.mtime(), file.mtime_nsec()) }
    }
}

type Entries = BTreeMap<String, (Stamp, Lineage)>;

/// The cached lineage of each backup file.
pub(super) struct Catalog {
    path: PathBuf,
    entries: Entries,
}

impl Catalog {
    /// Loads the catalog. It drops the entries of unreadable files, because a new cluster key or a
    /// newer release may be able to read them now.
    pub(super) fn load(data_dir: &Path) -> Self {
        let path = data_dir.join(BACKUPS);
        let bytes = durable_file::read(&path).ok().flatten().unwrap_or_default();
        let mut entries: Entries = envelope::unseal(VERSION, &bytes).unwrap_or_default();
        entries.retain(|_, (_, lineage)| *lineage != Lineage::Unreadable);
        Self { path, entries }
    }

    pub(super) fn get(&self, name: &str, stamp: Stamp) -> Option<Lineage> {
        self.entries.get(name).filter(|(known, _)| *known == stamp).map(|(_, lineage)| *lineage)
    }

    pub(super) fn insert(&mut self, name: String, stamp: Stamp, lineage: Lineage) {
        self.entries.insert(name, (stamp, lineage));
        self.save();
    }

    /// Removes the entries of files that no longer exist.
    pub(super) fn retain(&mut self, exists: impl Fn(&str) -> bool) {
        let before = self.entries.len();
        self.entries.retain(|name, _| exists(name));
        if self.entries.len() < before {
            self.save();
        }
    }

    fn save(&self) {
        if self.path.parent().is_some_and(is_initialized)
            && let Err(error) =
                durable_file::replace(&self.path, &envelope::seal(VERSION, &self.entries))
        {
            tracing::warn!(%error, "the backup files will be read again at the next start");
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::storage::names::FORMAT;

    #[test]
    fn an_emptied_directory_stays_empty() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path();
        let stamp = Stamp { bytes: 1, modified: (2, 3) };
        fs::write(path.join(FORMAT), "").unwrap();
        let mut loaded_before = Catalog::load(path);
        loaded_before.insert("a".into(), stamp, Lineage::Unreadable);
        for name in [FORMAT, BACKUPS] {
            fs::remove_file(path.join(name)).unwrap();
        }
        for mut catalog in [loaded_before, Catalog::load(path)] {
            catalog.insert("b".into(), stamp, Lineage::Unreadable);
            assert_eq!(fs::read_dir(path).unwrap().count(), 0);
        }
    }
}
