//! The file operations of the client and its commands that differ between Unix and Windows.

use std::fs::{File, OpenOptions};
use std::io;
use std::path::Path;

/// Returns options that create a file for its owner alone. On Windows, the file inherits the access
/// control list of its directory.
pub(crate) fn private_file_options() -> OpenOptions {
    let mut options = OpenOptions::new();
    options.write(true).create_new(true);
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    options
}

/// Makes the entries of a directory durable. On Windows, where `File::open` refuses a directory, it
/// does nothing.
pub(crate) fn sync_directory(path: &Path) -> io::Result<()> {
    if cfg!(windows) { Ok(()) } else { File::open(path)?.sync_all() }
}

/// Opens a standard stream as an unbuffered file.
#[cfg(all(feature = "cli", unix))]
pub(crate) fn duplicate(stream: impl std::os::fd::AsFd) -> io::Result<File> {
    stream.as_fd().try_clone_to_owned().map(File::from)
}

/// Opens a standard stream as an unbuffered file.
#[cfg(all(feature = "cli", windows))]
pub(crate) fn duplicate(stream: impl std::os::windows::io::AsHandle) -> io::Result<File> {
    stream.as_handle().try_clone_to_owned().map(File::from)
}
