//! The file that a command writes because its user named it.
//!
//! What is written are keys, values and secrets of users. So a new file can be read by its owner alone,
//! it appears only when it is complete, and it replaces nothing unless the user says so. A file that is
//! replaced keeps its mode, and a link goes on pointing to it. What is no plain file, such as a pipe or
//! a device, is written to.

use std::ffi::OsString;
use std::fs::{self, File, OpenOptions, Permissions};
use std::io;
use std::os::fd::AsFd as _;
use std::os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use tempfile::{Builder, TempDir};

use super::failure::CommandError;

/// In place of a file name.
const STANDARD_OUTPUT: &str = "-";

/// For its owner alone.
const MODE: u32 = 0o600;

/// See the module.
#[derive(Debug)]
pub(super) struct Output {
    /// Where links lead to.
    path: PathBuf,
    place: Place,
    /// Where the contents of a stream are collected: other commands and users have no access.
    private: OnceLock<io::Result<TempDir>>,
}

#[derive(Debug)]
enum Place {
    Free,
    /// A file with these permissions, which may be replaced.
    Taken(Permissions),
    /// A pipe, a device, or the like.
    Stream,
}

impl Output {
    /// Looks at what is there. Nothing is written yet.
    ///
    /// # Errors
    /// When there is a file that may not be replaced, a directory, or a link to nothing.
    pub(super) fn new(path: &Path, force: bool) -> Result<Self, CommandError> {
        let failed = |source| CommandError::File { path: path.to_owned(), source };
        if path == STANDARD_OUTPUT {
            return Ok(Self::at(path, Place::Stream));
        }
        if path.file_name().is_none() {
            return Err(CommandError::Usage("the output path has no file name".to_owned()));
        }
        match fs::symlink_metadata(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return Ok(Self::at(path, Place::Free));
            }
            seen => seen.map_err(failed)?,
        };
        let found = fs::metadata(path).map_err(failed)?;
        if found.is_dir() {
            return Err(failed(io::ErrorKind::IsADirectory.into()));
        } else if !found.is_file() {
            // As it was given: `/dev/stdout` may lead to a pipe, which has no path of its own.
            return Ok(Self::at(path, Place::Stream));
        }
        let path = fs::canonicalize(path).map_err(failed)?;
        let place = if force {
            Place::Taken(found.permissions())
        } else {
            return Err(CommandError::Exists { path });
        };
        Ok(Self::at(&path, place))
    }

    fn at(path: &Path, place: Place) -> Self {
        Self { path: path.to_owned(), place, private: OnceLock::new() }
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Opens what is no plain file; none for one.
    pub(super) fn stream(&self) -> Result<Option<File>, CommandError> {
        if !matches!(self.place, Place::Stream) {
            return Ok(None);
        }
        let opened = if self.path.as_os_str() == STANDARD_OUTPUT {
            io::stdout().as_fd().try_clone_to_owned().map(File::from)
        } else {
            OpenOptions::new().write(true).open(&self.path)
        };
        opened.map(Some).map_err(|error| self.failed(error))
    }

    /// Returns where the file is collected until it is complete: beside it, with `suffix`. What goes
    /// to a stream is collected in a temporary directory.
    pub(super) fn collected(&self, suffix: &str) -> PathBuf {
        let mut name = self.path.file_name().map(OsString::from).unwrap_or_default();
        name.push(suffix);
        self.directory().join(name)
    }

    /// The directory in which it is collected.
    pub(super) fn directory(&self) -> PathBuf {
        match self.path.parent() {
            _ if matches!(self.place, Place::Stream) => {
                let create = || Builder::new().permissions(Permissions::from_mode(0o700)).tempdir();
                // If it cannot be created, neither can a file, and that error is reported.
                let private = self.private.get_or_init(create).as_ref();
                private.map_or_else(|_| std::env::temp_dir(), |it| it.path().to_owned())
            }
            Some(parent) if !parent.as_os_str().is_empty() => parent.to_owned(),
            _ => PathBuf::from("."),
        }
    }

    /// Puts a complete file, which is on the disk, where its user wants it.
    pub(super) fn place(&self, complete: &Path) -> Result<(), CommandError> {
        let failed = |error| self.failed(error);
        match &self.place {
            Place::Free => {
                // Unlike a rename, a link replaces nothing that has appeared meanwhile.
                match fs::hard_link(complete, &self.path) {
                    Ok(()) => fs::remove_file(complete).map_err(failed)?,
                    Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
                        return Err(CommandError::Exists { path: self.path.clone() });
                    }
                    // Some file systems have no links.
                    Err(_) => fs::rename(complete, &self.path).map_err(failed)?,
                }
            }
            Place::Taken(permissions) => {
                fs::set_permissions(complete, permissions.clone()).map_err(failed)?;
                fs::rename(complete, &self.path).map_err(failed)?;
            }
            Place::Stream => {
                if let Some(mut stream) = self.stream()? {
                    let copied =
                        File::open(complete).and_then(|mut from| io::copy(&mut from, &mut stream));
                    copied.map_err(failed)?;
                }
                return fs::remove_file(complete).map_err(failed);
            }
        }
        File::open(self.directory()).and_then(|directory| directory.sync_all()).map_err(failed)
    }

    /// Whether it is no plain file.
    #[cfg(any(test, feature = "server"))]
    pub(super) fn is_stream(&self) -> bool {
        matches!(self.place, Place::Stream)
    }

    fn failed(&self, source: io::Error) -> CommandError {
        CommandError::File { path: self.path.clone(), source }
    }
}

/// Opens a file that is being collected, at its end. A link that somebody has put there is not followed.
pub(super) fn open_collected(path: &Path) -> io::Result<File> {
    match OpenOptions::new().append(true).create_new(true).mode(MODE).open(path) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
        opened => return opened,
    }
    if !fs::symlink_metadata(path)?.is_file() {
        return Err(io::Error::new(io::ErrorKind::AlreadyExists, "not a regular file; remove it"));
    }
    OpenOptions::new().append(true).open(path)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{PermissionsExt as _, symlink};

    use super::*;

    fn write(output: &Output, text: &str) -> Result<(), CommandError> {
        let complete = output.collected(".partial");
        io::Write::write_all(&mut open_collected(&complete).unwrap(), text.as_bytes()).unwrap();
        output.place(&complete)
    }

    fn mode(path: &Path) -> u32 {
        fs::metadata(path).unwrap().permissions().mode() & 0o777
    }

    #[test]
    fn a_new_file_is_its_owners_and_replaces_nothing() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("out");
        let output = Output::new(&path, false).unwrap();
        let late = Output::new(&path, false).unwrap();
        write(&output, "one").unwrap();
        assert_eq!(mode(&path), MODE);
        assert!(matches!(write(&late, "two"), Err(CommandError::Exists { .. })));
        assert!(matches!(Output::new(&path, false), Err(CommandError::Exists { .. })));
        assert_eq!(fs::read_to_string(&path).unwrap(), "one");
    }

    #[test]
    fn by_force_a_file_is_replaced_where_its_link_leads_and_keeps_its_mode() {
        let directory = tempfile::tempdir().unwrap();
        let (path, link) = (directory.path().join("out"), directory.path().join("link"));
        fs::write(&path, "old").unwrap();
        fs::set_permissions(&path, Permissions::from_mode(0o640)).unwrap();
        symlink(&path, &link).unwrap();
        write(&Output::new(&link, true).unwrap(), "new").unwrap();
        assert!(fs::symlink_metadata(&link).unwrap().is_symlink());
        assert_eq!((fs::read_to_string(&path).unwrap(), mode(&path)), ("new".to_owned(), 0o640));
        assert!(Output::new(directory.path(), true).is_err(), "a directory");
        symlink(directory.path().join("nothing"), directory.path().join("dangling")).unwrap();
        assert!(Output::new(&directory.path().join("dangling"), true).is_err());
    }

    #[test]
    fn what_is_no_plain_file_is_written_to() {
        let output = Output::new(Path::new("/dev/null"), false).unwrap();
        assert!(output.is_stream() && output.stream().unwrap().is_some());
        write(&output, "x").unwrap();
        assert!(!Path::new("/dev/null").is_file());
    }

    #[test]
    fn a_planted_link_is_not_followed() {
        let directory = tempfile::tempdir().unwrap();
        let (victim, planted) = (directory.path().join("victim"), directory.path().join("planted"));
        fs::write(&victim, "safe").unwrap();
        symlink(&victim, &planted).unwrap();
        assert!(open_collected(&planted).is_err());
    }
}
