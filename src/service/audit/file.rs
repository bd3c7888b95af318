//! The file that audit lines are appended to.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use super::socket::AuditSocket;
use crate::config::AuditConfig;
use crate::storage::directory::is_initialized;

/// Only the owner can read the audit log.
const MODE: u32 = 0o600;

/// How far from the end of a file the last line is searched for. A line is shorter than this,
/// because it lists only a few keys.
pub(super) const LAST_LINE_BYTES_MAX: u64 = 1_024 * 1_024;

/// A file of bounded size. It is recreated if it has been moved away. Its lines may also be copied
/// to a socket.
pub(super) struct AuditFile {
    path: PathBuf,
    bytes_max: u64,
    file: File,
    socket: Option<AuditSocket>,
    /// The data directory, if the file is in it.
    data_dir: Option<PathBuf>,
}

impl AuditFile {
    /// Opens or creates the file. When it reaches `bytes_max`, it is rotated and replaces the
    /// previous rotated file. A limit of 0 disables rotation.
    pub(super) fn open(path: PathBuf, config: &AuditConfig) -> io::Result<Self> {
        let file = open(&path)?;
        let socket = config.socket.clone().map(AuditSocket::new);
        let data_dir = path.parent().filter(|it| is_initialized(it)).map(Path::to_owned);
        Ok(Self { path, bytes_max: config.file_bytes_max, file, socket, data_dir })
    }

    /// Returns the last line without its line break, if there is one. If this file is empty, the
    /// line comes from the rotated file.
    ///
    /// A partial line left by a crash is removed. A tail that is longer than any line is
    /// corruption, so it is kept and terminated with a line break.
    pub(super) fn last_line(&mut self) -> io::Result<Option<String>> {
        let (line, complete_bytes) = last_line(&self.file)?;
        let partial_bytes = self.file.metadata()?.len().saturating_sub(complete_bytes);
        if partial_bytes >= LAST_LINE_BYTES_MAX {
            tracing::warn!(path = %self.path.display(), "the end of the audit log is corrupt");
            self.file.write_all(b"\n")?;
        } else if partial_bytes > 0 {
            self.file.set_len(complete_bytes)?;
        }
        if line.is_some() {
            return Ok(line);
        }
        match File::open(rotated_path(&self.path)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            file => Ok(last_line(&file?)?.0),
        }
    }

    /// Syncs the file to disk.
    pub(super) fn sync(&self) -> io::Result<()> {
        match self.file.sync_data() {
            // Special files, such as pipes, cannot be synced.
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => Ok(()),
            synced => synced,
        }
    }

    /// Appends complete lines, or nothing.
    pub(super) fn append(&mut self, lines: &[u8]) -> io::Result<()> {
        let opened = self.file.metadata()?;
        let at_path = fs::metadata(&self.path);
        let is_in_place = at_path
            .is_ok_and(|at_path| (at_path.dev(), at_path.ino()) == (opened.dev(), opened.ino()));
        if !is_in_place {
            if self.data_dir.as_deref().is_some_and(|it| !is_initialized(it)) {
                return Err(io::Error::other("the data directory was emptied"));
            }
            self.file = open(&self.path)?;
        } else if self.is_full(opened.len(), lines) {
            fs::rename(&self.path, rotated_path(&self.path))?;
            self.file = open(&self.path)?;
        }
        let complete_bytes = self.file.metadata()?.len();
        let written = self.file.write_all(lines);
        if written.is_err() {
            // If the truncation fails too, the write error is the more useful one.
            let _ = self.file.set_len(complete_bytes);
        } else if let Some(socket) = &mut self.socket {
            socket.send(lines);
        }
        written
    }

    fn is_full(&self, bytes: u64, lines: &[u8]) -> bool {
        self.bytes_max > 0 && bytes > 0 && bytes + lines.len() as u64 > self.bytes_max
    }
}

/// Returns the path to which a full file is rotated.
pub(super) fn rotated_path(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(".1");
    PathBuf::from(name)
}

/// Returns the last complete line of a file, and where it ends.
fn last_line(file: &File) -> io::Result<(Option<String>, u64)> {
    let bytes = file.metadata()?.len();
    let from = bytes.saturating_sub(LAST_LINE_BYTES_MAX);
    let mut end = vec![0; usize::try_from(bytes - from).unwrap_or_default()];
    file.read_exact_at(&mut end, from)?;
    let complete_bytes = end.iter().rposition(|byte| *byte == b'\n').map_or(0, |at| at + 1);
    let text = String::from_utf8_lossy(&end[..complete_bytes]);
    Ok((text.lines().last().map(str::to_owned), from + complete_bytes as u64))
}

fn open(path: &Path) -> io::Result<File> {
    OpenOptions::new().read(true).append(true).create(true).mode(MODE).open(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_file_replaces_the_rotated_one() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("audit.log");
        let config = AuditConfig { file_bytes_max: 10, ..AuditConfig::default() };
        let mut file = AuditFile::open(path.clone(), &config).expect("created");
        for lines in [b"one\n", b"two\n", b"six\n", b"ten\n", b"end\n"] {
            file.append(lines).expect("appended");
        }
        assert_eq!(fs::read(&path).expect("readable"), b"end\n");
        assert_eq!(fs::read(rotated_path(&path)).expect("readable"), b"six\nten\n");
        // Lines longer than the limit are still written.
        file.append(&[b'x'; 32]).expect("appended");
        assert_eq!(fs::read(&path).expect("readable"), [b'x'; 32]);
    }
}
