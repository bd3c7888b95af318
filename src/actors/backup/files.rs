//! The backup files of one node. Everything here blocks.
//!
//! # Invariants
//! - A file gets its name `NODE-DATE.snap` only when it is complete, verified and synced.
//! - `.NODE-pending` exists from before a backup is taken until the command has accepted it.
//! - Files of other nodes and other programs in the directory are left alone.
//! - No backup is overwritten, and only those that `lineage` considers expired are deleted.

use std::error::Error;
use std::fs::{self, File, Metadata, OpenOptions};
use std::io::{self, BufReader, BufWriter, Read};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::catalog::Catalog;
use super::error::BackupError;
use super::lineage::{self, Backup, Lineage, Store};
use super::target::check_directory;
use crate::auth::sealed_file::is_sealed;
use crate::auth::{AmzDate, ClusterKey};
use crate::clock::wall;
use crate::config::{BackupConfig, NodeConfig};
use crate::entropy;
use crate::storage::contents::read_node_registry;
use crate::storage::snapshot::{SnapshotHeader, SnapshotReader};
use crate::sync::{MappedMutexGuard, Mutex, MutexGuard};

const SUFFIX: &str = ".snap";
const SEALED_SUFFIX: &str = ".sealed";
/// The suffixes of finished backups. Both count, because encryption may have been switched on or
/// off.
const FINISHED: &[&str] = &[SUFFIX, SEALED_SUFFIX];
const UNFINISHED: &str = ".unfinished";
/// The size of the copy buffers.
const BUFFER_BYTES: usize = 1_024 * 1_024;
/// A snapshot's header and digest alone are longer.
const BACKUP_BYTES_MIN: u64 = 64;

/// One node's files in the backup directory.
pub(super) struct Files {
    directory: PathBuf,
    /// The prefix of their names.
    prefix: String,
    /// The number of backups to keep.
    keep: usize,
    /// Decrypts encrypted files, even after encryption was switched off.
    key: Option<ClusterKey>,
    /// Whether new files are encrypted.
    seals: bool,
    data_dir: PathBuf,
    /// Loaded on first use, which happens on a thread that may block.
    catalog: Mutex<Option<Catalog>>,
}

/// This node's backups in the directory.
#[derive(Default)]
pub(super) struct Listing {
    pub(super) backups: Vec<Backup>,
    /// Whether files were omitted because their lineage is not known yet.
    pub(super) is_partial: bool,
}

/// Returns the node's backup with the latest date, of whichever store. Blocks.
pub(crate) fn newest_backup(config: &NodeConfig) -> Option<PathBuf> {
    let directory = config.backup.directory.clone()?;
    let files = Files::new(&config.backup, directory, &config.name, None, config.data_dir.clone());
    let names = files.list(FINISHED).ok()?;
    let mut paths = names.iter().map(|(name, _)| files.directory.join(name));
    paths.rfind(|path| fs::metadata(path).is_ok_and(|file| file.len() >= BACKUP_BYTES_MIN))
}

impl Files {
    pub(super) fn new(
        config: &BackupConfig,
        directory: PathBuf,
        node: &str,
        key: Option<ClusterKey>,
        data_dir: PathBuf,
    ) -> Self {
        let prefix = format!("{node}-");
        let keep = usize::try_from(config.keep).unwrap_or(usize::MAX);
        Self {
            directory,
            prefix,
            keep,
            key,
            seals: config.seal,
            data_dir,
            catalog: Mutex::default(),
        }
    }

    /// Lists the backups. If `store` is given, reads those whose lineage is not known yet.
    ///
    /// # Errors
    /// Fails if the directory cannot be listed or written.
    pub(super) fn check_and_list(&self, store: Option<&Store>) -> Result<Listing, BackupError> {
        check_directory(&self.directory)?;
        self.backups(store).map_err(BackupError::at(&self.directory))
    }

    fn backups(&self, store: Option<&Store>) -> io::Result<Listing> {
        let found = self.list(FINISHED)?;
        let mut listing = Listing::default();
        let mut catalog = self.catalog();
        catalog.retain(|name| found.binary_search_by(|(it, _)| it.as_str().cmp(name)).is_ok());
        for (name, date) in found {
            let path = self.directory.join(&name);
            // The file has just been removed, or is a broken link.
            let Ok(file) = fs::metadata(&path) else { continue };
            let lineage = catalog.get(&name, (&file).into()).or_else(|| {
                let lineage = self.read_lineage(&path, &file, store?).unwrap_or_else(|error| {
                    tracing::warn!(path = %path.display(), %error, "a backup cannot be read");
                    Lineage::Unreadable
                });
                catalog.insert(name.clone(), (&file).into(), lineage);
                Some(lineage)
            });
            listing.is_partial |= lineage.is_none();
            listing.backups.extend(lineage.map(|lineage| Backup { name, date, lineage }));
        }
        Ok(listing)
    }

    fn read_lineage(
        &self,
        path: &Path,
        metadata: &Metadata,
        store: &Store,
    ) -> Result<Lineage, Box<dyn Error>> {
        if !metadata.is_file() {
            return Err("it is not a regular file".into());
        } else if metadata.len() < BACKUP_BYTES_MIN {
            return Ok(Lineage::Empty);
        }
        let input = BufReader::with_capacity(BUFFER_BYTES, File::open(path)?);
        let found = match self.key.as_ref().filter(|_| is_sealed(input.get_ref())) {
            Some(key) => read_node_registry(key.read_sealed(input)?, store.cluster_id)?,
            None => read_node_registry(input, store.cluster_id)?,
        };
        Ok(found.map_or(Lineage::Foreign, |(index, registry)| store.lineage_of(index, &registry)))
    }

    fn catalog(&self) -> MappedMutexGuard<'_, Catalog> {
        let load = || Catalog::load(&self.data_dir);
        MutexGuard::map(self.catalog.lock(), |catalog| catalog.get_or_insert_with(load))
    }

    /// Returns the cluster key if new files are encrypted. Configuration validation ensures that
    /// there is one.
    fn seal(&self) -> Option<&ClusterKey> {
        self.key.as_ref().filter(|_| self.seals)
    }

    /// Returns the last backup, if the command has not accepted it.
    pub(super) fn pending(&self) -> Option<PathBuf> {
        let listing = self.marker().exists().then(|| self.backups(None).ok())??;
        Some(self.directory.join(&lineage::last(&listing.backups, wall())?.name))
    }

    /// Records whether the command still has to accept the newest backup.
    pub(super) fn set_pending(&self, is_pending: bool) -> Result<(), BackupError> {
        let marker = self.marker();
        let done = if is_pending {
            File::create(&marker).map(drop)
        } else if marker.exists() {
            fs::remove_file(&marker)
        } else {
            Ok(())
        };
        done.map_err(BackupError::at(&marker))
    }

    fn marker(&self) -> PathBuf {
        self.directory.join(format!(".{}pending", self.prefix))
    }

    /// Returns the size of this node's backups, if they are on the same file system as its data.
    pub(super) fn bytes_on_data_disk(&self) -> Option<u64> {
        let device = |path: &Path| fs::metadata(path).ok().map(|it| it.dev());
        if device(&self.directory)? != device(&self.data_dir)? {
            return None;
        }
        let names = self.list(FINISHED).unwrap_or_default();
        let files =
            names.iter().filter_map(|(name, _)| fs::metadata(self.directory.join(name)).ok());
        Some(files.map(|file| file.len()).sum())
    }

    /// Adds a backup. Removes expired backups, and unfinished files left by a crash.
    pub(super) fn add(
        &self,
        header: &SnapshotHeader,
        snapshot: &mut dyn Read,
    ) -> Result<PathBuf, BackupError> {
        let old = BackupError::Cleanup;
        let remove = |name: &str| fs::remove_file(self.directory.join(name)).map_err(old);
        self.list(&[UNFINISHED]).map_err(old)?.iter().try_for_each(|(name, _)| remove(name))?;
        let earlier = self.backups(None).map_err(old)?.backups;
        let name = self.free_name();
        let path = self.directory.join(&name);
        self.copy(snapshot, &path)?;
        let file = fs::metadata(&path).map_err(BackupError::at(&path))?;
        let index = header.last_log_id.map_or(0, |last| last.index);
        self.catalog().insert(name, (&file).into(), Lineage::Ancestor { index });
        let expired = lineage::expired(&earlier, self.keep.saturating_sub(1), wall());
        assert!(expired.iter().all(|it| !it.is_protected()), "only this store's backups expire");
        expired.iter().try_for_each(|backup| remove(&backup.name))?;
        Ok(path)
    }

    /// Returns an unused name for a new backup. The name for the current time may be taken if the
    /// clock was set back.
    fn free_name(&self) -> String {
        let suffix = if self.seal().is_some() { SEALED_SUFFIX } else { SUFFIX };
        let mut date = wall();
        loop {
            let name = format!("{}{}{suffix}", self.prefix, AmzDate::from_unix(date));
            if fs::symlink_metadata(self.directory.join(&name)).is_err() {
                return name;
            }
            date += Duration::from_secs(1);
        }
    }

    /// Returns the name and date of this node's files with one of the suffixes, ordered by name.
    fn list(&self, suffixes: &[&str]) -> io::Result<Vec<(String, Duration)>> {
        let mut found = Vec::new();
        for entry in fs::read_dir(&self.directory)? {
            let name = entry?.file_name().into_string().unwrap_or_default();
            let dated = name.strip_prefix(&self.prefix);
            let date =
                dated.and_then(|rest| suffixes.iter().find_map(|suffix| rest.strip_suffix(suffix)));
            if let Some(date) = date.and_then(|date| AmzDate::parse(date.as_bytes())) {
                found.push((name, Duration::from_secs(date.unix_seconds())));
            }
        }
        found.sort();
        Ok(found)
    }

    /// Copies a snapshot to `path`, and verifies the whole copy.
    fn copy(&self, snapshot: &mut dyn Read, path: &Path) -> Result<(), BackupError> {
        let unfinished = path.with_extension(&UNFINISHED[1..]);
        let written = self.write(snapshot, &unfinished).map_err(BackupError::at(path));
        let placed = written.and_then(|()| {
            self.verify(&unfinished)
                .map_err(|source| BackupError::Unverified { path: path.to_owned(), source })?;
            let directory = path.parent().unwrap_or(Path::new("."));
            let renamed = fs::rename(&unfinished, path);
            renamed.and_then(|()| File::open(directory)?.sync_all()).map_err(BackupError::at(path))
        });
        // The original error is more useful than a failure to clean up.
        placed.inspect_err(|_| drop(fs::remove_file(&unfinished)))
    }

    fn write(&self, snapshot: &mut dyn Read, path: &Path) -> io::Result<()> {
        let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
        let mut from = BufReader::with_capacity(BUFFER_BYTES, snapshot);
        let mut to = BufWriter::with_capacity(BUFFER_BYTES, file);
        match self.seal() {
            Some(key) => key.seal_file(from, &mut to, entropy::draw())?,
            None => {
                io::copy(&mut from, &mut to)?;
            }
        }
        to.into_inner()?.sync_all()
    }

    fn verify(&self, path: &Path) -> Result<(), Box<dyn Error + Send + Sync>> {
        let from = BufReader::with_capacity(BUFFER_BYTES, File::open(path)?);
        let from: Box<dyn Read> = match self.seal() {
            Some(key) => Box::new(key.read_sealed(from)?),
            None => Box::new(from),
        };
        let mut reader = SnapshotReader::open(from)?;
        while reader.next_chunk()?.is_some() {}
        Ok(())
    }
}
