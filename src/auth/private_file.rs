//! Files that only their owner can read. Only this module of `auth` reads and writes them.
//!
//! A file is created completely or not at all, never replaces another one, and has mode 0600 from
//! its first byte on. A file that others can read is refused, because its secrets may be known.
//!
//! systemd and Kubernetes hand secrets over in files of root that a group may read, mode 0440. Whoever can
//! read one as a member of that group may use it: only root can have given it that group.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use zeroize::Zeroizing;

use crate::bounded::{Bounded, is_too_long};
use crate::entropy;

/// Largest key file, in bytes.
const FILE_BYTES_MAX: u64 = 64 * 1_024;

/// Group's and others' permissions.
const NOT_THE_OWNERS: u32 = 0o077;

/// The mode of a secret that root hands to a group.
const HANDED_OVER: u32 = 0o440;

/// Why a key file cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum KeyFileError {
    /// An I/O operation failed.
    #[error("cannot {action} {}: {source}", path.display())]
    Io {
        /// The operation that failed.
        action: &'static str,
        /// The file.
        path: PathBuf,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// The file is readable by other users.
    #[error(
        "{} can be read by others (mode {mode:04o}): replace its keys if somebody did, then \
         chmod 600 it", path.display()
    )]
    ReadableByOthers {
        /// The file.
        path: PathBuf,
        /// Its permissions.
        mode: u32,
    },
    /// The file already exists.
    #[error("{} exists; keys are never written over: move it away first", path.display())]
    Exists {
        /// The file.
        path: PathBuf,
    },
    /// The file is malformed.
    #[error("{}: {reason}", path.display())]
    Malformed {
        /// The file.
        path: PathBuf,
        /// What is wrong with the file; never its content.
        reason: &'static str,
    },
}

impl KeyFileError {
    /// Returns whether the reason is that the file does not exist.
    pub fn is_missing(&self) -> bool {
        matches!(self, Self::Io { source, .. } if source.kind() == io::ErrorKind::NotFound)
    }
}

/// What becomes of a key file that others can read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum IfExposed {
    Refuse,
    /// As in etcd. Kubernetes sets the modes in volumes, and its default for a Secret is 0644.
    #[cfg_attr(not(feature = "server"), expect(dead_code))]
    Warn,
}

/// Reads a file that only its owner can read.
///
/// # Errors
/// [`KeyFileError`], also when the file is missing.
pub(crate) fn read(path: &Path) -> Result<Zeroizing<String>, KeyFileError> {
    read_as(path, IfExposed::Refuse)
}

/// Like [`read`], with a choice about the file's mode.
pub(crate) fn read_as(path: &Path, exposed: IfExposed) -> Result<Zeroizing<String>, KeyFileError> {
    let failed = |source| KeyFileError::Io { action: "read", path: path.to_owned(), source };
    let file = File::open(path).map_err(failed)?;
    let found = file.metadata().map_err(failed)?;
    let mode = found.permissions().mode() & 0o7777;
    let is_handed_over = mode == HANDED_OVER && found.uid() == 0;
    if mode & NOT_THE_OWNERS != 0 && !is_handed_over {
        if exposed == IfExposed::Refuse {
            return Err(KeyFileError::ReadableByOthers { path: path.to_owned(), mode });
        }
        tracing::warn!(path = %path.display(), "other users can read a key file (mode {mode:04o})");
    }
    let mut text = Zeroizing::new(String::new());
    match Bounded::new(file, FILE_BYTES_MAX).read_to_string(&mut text) {
        Ok(_) => Ok(text),
        Err(error) if is_too_long(&error) => Err(too_long(path)),
        Err(error) => Err(failed(error)),
    }
}

/// Refuses a text that cannot be read back whole.
fn check_length(path: &Path, text: &str) -> Result<(), KeyFileError> {
    if text.len() as u64 <= FILE_BYTES_MAX { Ok(()) } else { Err(too_long(path)) }
}

fn too_long(path: &Path) -> KeyFileError {
    let reason = "a key file is limited to 64 KiB; remove the lines that are no longer needed";
    KeyFileError::Malformed { path: path.to_owned(), reason }
}

/// Why `text` did not parse, without quoting it. Key files have no version number: one that has
/// `own_field` and an unknown field is taken for a newer format.
pub(super) fn parse_failure(
    text: &str,
    own_field: &str,
    error: &toml::de::Error,
    otherwise: &'static str,
) -> &'static str {
    if text.contains(own_field) && error.message().starts_with("unknown field") {
        return "it has an unknown field; if a newer release wrote it, keep the file and run the \
                newer release";
    }
    otherwise
}

/// Creates a file that only its owner can read. It is on the disk when this returns.
///
/// # Errors
/// [`KeyFileError::Exists`] when there is a file already; that file is not changed.
pub(super) fn create(path: &Path, text: &str) -> Result<(), KeyFileError> {
    // A hard link, unlike a rename, never replaces an existing file.
    put(path, text, |unfinished| fs::hard_link(unfinished, path))
}

/// Replaces a file by one that the same users can read. It is on the disk when this returns.
///
/// # Errors
/// When it cannot be written. What was there is then as it was.
#[cfg(feature = "server")]
pub(crate) fn replace(path: &Path, text: &str) -> Result<(), KeyFileError> {
    put(path, text, |unfinished| {
        // Root rotates the keys of a node that runs as another user, which must still read them.
        if let Ok(old) = fs::metadata(path) {
            let is_handed_over = old.mode() & 0o7777 == HANDED_OVER && old.uid() == 0;
            let group = is_handed_over.then(|| old.gid());
            std::os::unix::fs::chown(unfinished, Some(old.uid()), group)?;
            if is_handed_over {
                fs::set_permissions(unfinished, old.permissions())?;
            }
        }
        fs::rename(unfinished, path)
    })
}

/// Writes a file beside `path`, and has `name` give it that name.
fn put(
    path: &Path,
    text: &str,
    name: impl FnOnce(&Path) -> io::Result<()>,
) -> Result<(), KeyFileError> {
    check_length(path, text)?;
    let mut beside = path.as_os_str().to_owned();
    // Nobody can guess it, and so put something there.
    beside.push(format!(".{:016x}.unfinished", entropy::draw::<u64>()));
    let unfinished = PathBuf::from(beside);
    let failed = |action, source| KeyFileError::Io { action, path: path.to_owned(), source };
    let write = || -> io::Result<()> {
        // It follows no link.
        let mut file =
            OpenOptions::new().write(true).create_new(true).mode(0o600).open(&unfinished)?;
        // The process's umask may have removed permissions.
        file.set_permissions(fs::Permissions::from_mode(0o600))?;
        file.write_all(text.as_bytes())?;
        file.sync_all()
    };
    let made = write().map_err(|source| failed("write", source)).and_then(|()| {
        name(&unfinished).map_err(|source| match source.kind() {
            io::ErrorKind::AlreadyExists => KeyFileError::Exists { path: path.to_owned() },
            _ => failed("create", source),
        })
    });
    // The temporary name is no longer needed, whether or not the file has its own.
    let _ = fs::remove_file(&unfinished);
    made?;
    let directory = match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        _ => Path::new("."),
    };
    File::open(directory)
        .and_then(|handle| handle.sync_all())
        .map_err(|source| failed("sync", source))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_its_owners_from_the_start_and_is_never_replaced() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("key.toml");
        create(&path, "one").unwrap();
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        assert!(matches!(create(&path, "two"), Err(KeyFileError::Exists { .. })));
        assert_eq!(&**read(&path).unwrap(), "one");
        replace(&path, "two").unwrap();
        assert_eq!(&**read(&path).unwrap(), "two");
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1, "nothing else stays");
    }

    #[test]
    fn a_file_that_others_can_read_or_that_is_missing_is_refused() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("key.toml");
        assert!(read(&path).unwrap_err().is_missing());
        create(&path, "one").unwrap();
        for mode in [0o640, 0o604, 0o660, 0o601, 0o444] {
            fs::set_permissions(&path, fs::Permissions::from_mode(mode)).unwrap();
            let error = read(&path).unwrap_err();
            assert!(matches!(error, KeyFileError::ReadableByOthers { .. }), "{error}");
        }
        fs::set_permissions(&path, fs::Permissions::from_mode(HANDED_OVER)).unwrap();
        let is_of_root = fs::metadata(&path).unwrap().uid() == 0;
        assert_eq!(read(&path).is_ok(), is_of_root, "as systemd and Kubernetes hand it over");
    }
}
