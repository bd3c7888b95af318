//! The file that audit lines are appended to.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use super::socket::AuditSocket;
use crate::config::AuditConfig;
use crate::storage::budget::{audit_file_max, may_audit_grow};
use crate::storage::directory::is_initialized;
use crate::storage::environment::{DiskSpace, disk_space};

/// Only the owner can read the audit log.
const MODE: u32 = 0o600;

/// How far from the end of a file the last line is searched for. A line is shorter than this,
/// because its list of keys is bounded.
pub(super) const LAST_LINE_BYTES_MAX: u64 = 1_024 * 1_024;

/// What a file in the data directory may take of the state's disk, in bytes.
pub(super) type DiskShare = Arc<AtomicU64>;

/// A file of bounded size. It is recreated if it has been moved away. Its lines may also be copied
/// to a socket.
pub(super) struct AuditFile {
    path: PathBuf,
    bytes_max: u64,
    share: DiskShare,
    file: File,
    socket: Option<AuditSocket>,
    /// The data directory, if the file is in it.
    data_dir: Option<PathBuf>,
}

impl AuditFile {
    /// Opens or creates the file. When it reaches `bytes_max`, or sooner if its disk is low on space,
    /// it is rotated and replaces the previous rotated file. A limit of 0 disables rotation.
    pub(super) fn open(path: PathBuf, config: &AuditConfig, share: &DiskShare) -> io::Result<Self> {
        let file = open(&path)?;
        let socket = config.socket.clone().map(AuditSocket::new);
        let data_dir = path.parent().filter(|it| is_initialized(it)).map(Path::to_owned);
        let share = Arc::clone(share);
        Ok(Self { path, bytes_max: config.file_bytes_max, share, file, socket, data_dir })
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
        // A pipe has no disk, and some file systems report no size.
        let disk = disk_space(&self.path).ok().filter(|disk| disk.total_bytes > 0);
        self.append_on(disk, lines)
    }

    fn append_on(&mut self, disk: Option<DiskSpace>, lines: &[u8]) -> io::Result<()> {
        let opened = self.file.metadata()?;
        let at_path = fs::metadata(&self.path);
        let is_in_place = at_path
            .is_ok_and(|at_path| (at_path.dev(), at_path.ino()) == (opened.dev(), opened.ino()));
        if !is_in_place {
            if self.data_dir.as_deref().is_some_and(|it| !is_initialized(it)) {
                return Err(io::Error::other("the data directory was emptied"));
            }
            self.file = open(&self.path)?;
        } else if self.bytes_max == 0 {
            if disk.is_some_and(|disk| !may_audit_grow(disk.free_bytes, disk.total_bytes)) {
                let reason = "its disk is nearly full, and audit.file_bytes_max disables rotation";
                return Err(io::Error::new(io::ErrorKind::StorageFull, reason));
            }
        } else if self.is_full(disk, opened.len(), lines) {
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

    fn is_full(&self, disk: Option<DiskSpace>, bytes: u64, lines: &[u8]) -> bool {
        let share = if self.data_dir.is_some() { self.share.load(Relaxed) } else { u64::MAX };
        let by_disk =
            disk.map_or(u64::MAX, |it| audit_file_max(share, it.free_bytes, it.total_bytes));
        bytes > 0 && bytes + lines.len() as u64 > self.bytes_max.min(by_disk)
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

    /// The margin of the disk in these tests.
    const MARGIN: u64 = 64_000;

    /// Appends a line of 100 bytes, on a disk where the two files and the free space share `space`.
    fn append_within(file: &mut AuditFile, space: u64) -> io::Result<()> {
        let free_bytes = space - taken(file);
        let disk = DiskSpace {
            free_inodes: None,
            total_bytes: 32 * MARGIN,
            free_bytes,
            unavailable_bytes: 0,
        };
        file.append_on(Some(disk), &[b'\n'; 100])
    }

    fn taken(file: &AuditFile) -> u64 {
        let bytes = |path: &Path| path.metadata().map_or(0, |it| it.len());
        bytes(&file.path) + bytes(&rotated_path(&file.path))
    }

    #[test]
    fn the_files_leave_the_margin_free_and_shrink_with_the_free_space() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("audit.log");
        let mut file =
            AuditFile::open(path, &AuditConfig::default(), &Default::default()).expect("created");
        for _ in 0..2_000 {
            append_within(&mut file, MARGIN + 30_000).expect("appended");
            assert!(taken(&file) < 30_000);
        }
        assert!(taken(&file) > 9_000, "a third of the space holds lines");
        for _ in 0..30 {
            append_within(&mut file, MARGIN).expect("appended");
        }
        assert!((1_000..=2_000).contains(&taken(&file)), "{} bytes", taken(&file));
    }

    #[test]
    fn a_file_without_rotation_keeps_its_lines_and_refuses_more() {
        let directory = tempfile::tempdir().expect("a directory");
        let config = AuditConfig { file_bytes_max: 0, ..AuditConfig::default() };
        let path = directory.path().join("audit.log");
        let mut file = AuditFile::open(path, &config, &Default::default()).expect("created");
        let refusal = (0..200).find_map(|_| append_within(&mut file, MARGIN).err());
        assert_eq!(refusal.expect("refused").kind(), io::ErrorKind::StorageFull);
        assert_eq!(taken(&file), MARGIN / 8 + 100);
        append_within(&mut file, 2 * MARGIN).expect("there is space again");
    }

    #[test]
    fn a_full_file_replaces_the_rotated_one() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("audit.log");
        let config = AuditConfig { file_bytes_max: 10, ..AuditConfig::default() };
        let mut file =
            AuditFile::open(path.clone(), &config, &Default::default()).expect("created");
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
