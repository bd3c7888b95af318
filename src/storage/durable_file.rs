//! Small files that are replaced atomically and durably.
//!
//! A new version is written to a temporary file, synced, and renamed over the old one; then the
//! directory is synced. A crash at any moment leaves the old version or the new one.

use std::fs::{self, File};
use std::io::{self, Read as _};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use super::StorageError;
use crate::bounded::{Bounded, is_too_long};

/// Far longer than any of these files.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// The suffix of a file that is still being written. Such files may be removed at startup.
pub(crate) const UNFINISHED_SUFFIX: &str = ".unfinished";

/// Whether a write with `O_DSYNC` survives a power failure. On macOS it may stay in the drive's
/// cache until an `F_FULLFSYNC`, which `sync_data`, `sync_all` and LMDB's sync issue there.
pub(crate) const IS_DSYNC_DURABLE: bool = !cfg!(target_vendor = "apple");

/// Atomically replaces the file at `path` with `contents`. Durable on return.
pub(crate) fn replace(path: &Path, contents: &[u8]) -> Result<(), StorageError> {
    let unfinished = unfinished_path(path);
    let write = || -> io::Result<()> {
        let file = File::create(&unfinished)?;
        super::writeback::write_in_steps(&file, contents)?;
        file.sync_all()
    };
    write().map_err(|source| {
        // It may have taken the last free space.
        let _removed = fs::remove_file(&unfinished);
        StorageError::io("write", &unfinished, source)
    })?;
    fs::rename(&unfinished, path).map_err(|source| StorageError::io("replace", path, source))?;
    sync_parent(path)
}

/// Overwrites part of a file that was opened with `O_DSYNC`. Durable on return.
pub(crate) fn overwrite(file: &File, bytes: &[u8], offset: u64) -> io::Result<()> {
    file.write_all_at(bytes, offset)?;
    if IS_DSYNC_DURABLE { Ok(()) } else { file.sync_data() }
}

/// Reads the file at `path`, or returns `None` if it does not exist. If corruption has made the
/// file too long, only its start is returned. That fails its checksum, and the caller handles it
/// like any other corruption.
pub(crate) fn read(path: &Path) -> Result<Option<Vec<u8>>, StorageError> {
    let mut contents = Vec::new();
    let file = File::open(path).map(|file| Bounded::new(file, FILE_BYTES_MAX));
    match file.and_then(|mut file| file.read_to_end(&mut contents)) {
        Ok(_) => Ok(Some(contents)),
        Err(error) if is_too_long(&error) => Ok(Some(contents)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(source) => Err(StorageError::io("read", path, source)),
    }
}

/// Removes the file at `path` if it exists. To make the removal durable, the caller must sync the
/// directory.
pub(crate) fn remove(path: &Path) -> Result<(), StorageError> {
    match fs::remove_file(path) {
        Err(source) if source.kind() != io::ErrorKind::NotFound => {
            Err(StorageError::io("remove", path, source))
        }
        _ => Ok(()),
    }
}

/// Makes the creations, renames and removals in `directory` durable.
pub(crate) fn sync_directory(directory: &Path) -> Result<(), StorageError> {
    File::open(directory)
        .and_then(|handle| handle.sync_all())
        .map_err(|source| StorageError::io("sync", directory, source))
}

/// Calls [`sync_directory`] on the parent of `path`.
pub(crate) fn sync_parent(path: &Path) -> Result<(), StorageError> {
    let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    match sync_directory(parent.unwrap_or(Path::new("."))) {
        // A write-only directory cannot be opened, so its whole file system is synced.
        Err(StorageError::Io { source, .. })
            if source.kind() == io::ErrorKind::PermissionDenied =>
        {
            #[cfg(target_os = "linux")]
            let sync = |file: File| Ok(rustix::fs::syncfs(file)?);
            #[cfg(not(target_os = "linux"))]
            let sync = |file: File| {
                rustix::fs::sync();
                file.sync_all()
            };
            File::open(path).and_then(sync).map_err(|source| StorageError::io("sync", path, source))
        }
        synced => synced,
    }
}

fn unfinished_path(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(UNFINISHED_SUFFIX);
    name.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replacing_a_file_leaves_no_temporary_file() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("NAME");
        assert_eq!(read(&path).unwrap(), None);
        for contents in [&b"old"[..], b"new"] {
            replace(&path, contents).unwrap();
            assert_eq!(read(&path).unwrap().as_deref(), Some(contents));
        }
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1);
    }

    #[test]
    fn a_failure_names_the_file() {
        let error = replace(Path::new("/proc/nowhere/NAME"), b"x").unwrap_err();
        assert!(error.to_string().starts_with("cannot write /proc/nowhere/NAME"), "{error}");
    }
}
