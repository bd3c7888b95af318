//! The backup files of one node. Everything here blocks.
//!
//! # What must stay true
//! - A file has its name `NODE-DATE.snap` when it is complete, verified and on the disk.
//! - `.NODE-pending` exists from before a backup is taken until the command has accepted it.
//! - Files of other nodes and other programs in the directory are left alone.

use std::fs::{self, File, OpenOptions};
use std::io::{self, BufReader, BufWriter, Read, Write};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::target::check_directory;
use crate::auth::sealed_file::OpenSealedError;
use crate::auth::{AmzDate, ClusterKey};
use crate::clock::wall;
use crate::entropy;
use crate::storage::SnapshotFile;

const SUFFIX: &str = ".snap";
const SEALED_SUFFIX: &str = ".sealed";
/// What the names of finished backups end with; both, for sealing may have been switched on or off.
const FINISHED: &[&str] = &[SUFFIX, SEALED_SUFFIX];
const UNFINISHED: &str = ".unfinished";
/// How much is copied at a time.
const PART_BYTES: usize = 1_024 * 1_024;

/// The files of one node in the directory of backups.
pub(super) struct Files {
    directory: PathBuf,
    /// What their names begin with.
    prefix: String,
    /// How many are kept.
    keep: usize,
    /// Seals them, if that is wanted.
    seal: Option<ClusterKey>,
}

impl Files {
    pub(super) fn new(
        directory: PathBuf,
        node: &str,
        keep: usize,
        seal: Option<ClusterKey>,
    ) -> Self {
        Self { directory, prefix: format!("{node}-"), keep, seal }
    }

    /// Returns when the newest backup was begun, since 1970, and its path.
    pub(super) fn newest(&self) -> Option<(Duration, PathBuf)> {
        let (date, path) = self.list(FINISHED).ok()?.pop()?;
        Some((Duration::from_secs(date.unix_seconds()), path))
    }

    /// Fails when the directory cannot take a backup.
    pub(super) fn check(&self) -> Result<(), String> {
        check_directory(&self.directory)
    }

    /// Returns the newest backup, if the command has not accepted it.
    pub(super) fn pending(&self) -> Option<PathBuf> {
        self.marker().exists().then(|| Some(self.newest()?.1))?
    }

    /// Records whether the command still has to accept the newest backup.
    pub(super) fn set_pending(&self, is_pending: bool) -> Result<(), String> {
        let marker = self.marker();
        let done = match is_pending {
            true => File::create(&marker).map(drop),
            false if marker.exists() => fs::remove_file(&marker),
            false => Ok(()),
        };
        done.map_err(|error| format!("{}: {error}", marker.display()))
    }

    fn marker(&self) -> PathBuf {
        self.directory.join(format!(".{}pending", self.prefix))
    }

    /// Adds a backup, and removes those that are too many, and what a crash left unfinished.
    pub(super) fn add(&self, snapshot: &SnapshotFile) -> Result<PathBuf, String> {
        let remove = |paths: &[(AmzDate, PathBuf)]| -> io::Result<()> {
            paths.iter().try_for_each(|(_, path)| fs::remove_file(path))
        };
        let old = |error: io::Error| format!("an old file cannot be removed: {error}");
        self.list(&[UNFINISHED]).and_then(|left| remove(&left)).map_err(old)?;
        let suffix = if self.seal.is_some() { SEALED_SUFFIX } else { SUFFIX };
        let name = format!("{}{}{suffix}", self.prefix, AmzDate::from_unix(wall()));
        let path = self.directory.join(name);
        self.copy(snapshot, &path)?;
        let taken = self.list(FINISHED).map_err(old)?;
        remove(&taken[..taken.len().saturating_sub(self.keep)]).map_err(old)?;
        Ok(path)
    }

    /// Lists the files of this node with one of the suffixes, the oldest first.
    fn list(&self, suffixes: &[&str]) -> io::Result<Vec<(AmzDate, PathBuf)>> {
        let mut found = Vec::new();
        for entry in fs::read_dir(&self.directory)? {
            let path = entry?.path();
            let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
            let dated = name.strip_prefix(&self.prefix);
            let date =
                dated.and_then(|rest| suffixes.iter().find_map(|suffix| rest.strip_suffix(suffix)));
            if let Some(date) = date.and_then(|date| AmzDate::parse(date.as_bytes())) {
                found.push((date, path));
            }
        }
        found.sort_by_key(|(date, _)| date.unix_seconds());
        Ok(found)
    }
}

/// Takes the same bytes as `0` gives, and fails at the first other one.
struct Compare<R>(R);

impl<R: Read> Write for Compare<R> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut expected = vec![0; bytes.len()];
        self.0.read_exact(&mut expected)?;
        if expected != bytes {
            return Err(io::Error::other("the copy differs from the snapshot"));
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Files {
    /// Copies a snapshot to `path`, and reads the copy to its end.
    fn copy(&self, snapshot: &SnapshotFile, path: &Path) -> Result<(), String> {
        let unfinished = path.with_extension(&UNFINISHED[1..]);
        let failed = |error: &dyn std::fmt::Display| {
            // The first error says more than this one would.
            let _ = fs::remove_file(&unfinished);
            format!("{}: {error}", path.display())
        };
        // One that rots on the disk since it was written is no backup.
        snapshot.verify(|_| {}).map_err(|error| failed(&error))?;
        self.write(snapshot, &unfinished).map_err(|error| failed(&error))?;
        self.compare(snapshot, &unfinished).map_err(|error| failed(&error))?;
        let placed = fs::rename(&unfinished, path);
        let directory = path.parent().unwrap_or(Path::new("."));
        placed.and_then(|()| File::open(directory)?.sync_all()).map_err(|error| failed(&error))
    }

    fn write(&self, snapshot: &SnapshotFile, path: &Path) -> io::Result<()> {
        let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
        let mut from = BufReader::with_capacity(PART_BYTES, snapshot.bytes());
        let mut to = BufWriter::with_capacity(PART_BYTES, file);
        match &self.seal {
            Some(key) => key.seal_file(from, &mut to, entropy::draw())?,
            None => drop(io::copy(&mut from, &mut to)?),
        }
        to.into_inner()?.sync_all()
    }

    fn compare(&self, snapshot: &SnapshotFile, path: &Path) -> Result<(), OpenSealedError> {
        let mut from = BufReader::with_capacity(PART_BYTES, File::open(path)?);
        let mut compare = Compare(snapshot.bytes());
        match &self.seal {
            Some(key) => key.open_file(from, &mut compare)?,
            None => drop(io::copy(&mut from, &mut compare)?),
        }
        match compare.0.read(&mut [0])? {
            0 => Ok(()),
            _ => Err(io::Error::from(io::ErrorKind::UnexpectedEof).into()),
        }
    }
}
