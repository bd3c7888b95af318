//! `BACKUPS` in the data directory: the lineage of each backup file. Everything here blocks.
//!
//! Finding a file's lineage means reading it, so that is done once. The record goes with the data
//! directory: a node that has lost its data inherits no claim to the files. A missing or damaged
//! record only makes the node read them again.
//!
//! On disk: an envelope around a map from file name to [`Stamp`] and [`Lineage`], in postcard.

use std::collections::BTreeMap;
use std::fs::Metadata;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::lineage::Lineage;
use crate::storage::directory::is_made;
use crate::storage::names::BACKUPS;
use crate::storage::{durable_file, envelope};

const VERSION: u8 = 1;

/// Differs when a file was replaced under the same name.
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

/// See the module.
pub(super) struct Catalog {
    path: PathBuf,
    entries: Entries,
}

impl Catalog {
    /// Reads the record. Unreadable files are forgotten: a key or a newer release may open them now.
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

    /// Forgets the files that are gone.
    pub(super) fn retain(&mut self, exists: impl Fn(&str) -> bool) {
        let before = self.entries.len();
        self.entries.retain(|name, _| exists(name));
        if self.entries.len() < before {
            self.save();
        }
    }

    fn save(&self) {
        if self.path.parent().is_some_and(is_made)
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
