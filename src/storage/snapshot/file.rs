//! A snapshot file that is open for reading.
//!
//! The file stays open as long as any handle exists, so a transfer is unaffected if the file is
//! renamed, replaced or removed. A temporary file is removed with its last handle.

use std::fs::File;
use std::io::{self, BufReader};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::Receiver;
use std::sync::{Arc, OnceLock, Weak};

use super::chunk::{Chunk, Chunks, Record};
use super::embedded;
use super::format::DIGEST_BYTES;
use super::header::SnapshotHeader;
use super::reader::SnapshotReader;
use super::stored::StoredChunk;

use crate::storage::{StorageError, durable_file};

use crate::storage::error::SnapshotError;
use crate::storage::last_close::LastClose;
use crate::storage::layout::Table;
use crate::sync::Mutex;
use crate::types::ClusterId;

/// The size of the read buffer.
pub(crate) const READ_BUFFER_BYTES: usize = 1 << 20;

/// A snapshot file. Cheap to clone.
#[derive(Clone, Debug)]
pub struct SnapshotFile {
    open: Arc<OpenFile>,
}

/// A handle that does not keep the file open.
#[derive(Default)]
pub(crate) struct WeakSnapshotFile(Weak<OpenFile>);

impl WeakSnapshotFile {
    pub(crate) fn upgrade(&self) -> Option<SnapshotFile> {
        self.0.upgrade().map(|open| SnapshotFile { open })
    }
}

/// What the handles of one file share.
#[derive(Debug)]
struct OpenFile {
    path: PathBuf,
    source: SnapshotRange,
    header: SnapshotHeader,
    /// The offset of the first chunk.
    head_bytes: u64,
    digest: [u8; DIGEST_BYTES],
    /// Dropped after `source` is closed.
    removal: OnceLock<Removal>,
    /// Whether this process has computed the digest. Later reads rely on the checksums of the
    /// chunks.
    is_hashed: AtomicBool,
    /// Receives a message if the verification on another thread succeeds.
    verification: Mutex<Option<Receiver<()>>>,
}

/// The byte range of a file that holds the snapshot.
#[derive(Debug)]
struct SnapshotRange {
    file: File,
    /// The offset of the snapshot, which is 0 unless it is `embedded`. Other offsets are relative
    /// to it.
    start: u64,
    /// The length of the snapshot.
    size_bytes: u64,
    file_bytes: u64,
}

/// Removes a file when it is dropped.
#[derive(Debug)]
struct Removal(PathBuf);

impl Drop for Removal {
    fn drop(&mut self) {
        let _last_close = LastClose::open(&self.0);
        if let Err(error) = durable_file::remove(&self.0) {
            tracing::warn!(%error, "cannot remove a temporary snapshot");
        }
    }
}

impl SnapshotFile {
    /// Opens a file and reads its header and digest, not its contents.
    pub fn open(path: &Path) -> Result<Self, StorageError> {
        let file = File::open(path).map_err(|source| StorageError::Snapshot {
            path: path.to_owned(),
            source: SnapshotError::Io { action: "open", source },
        })?;
        Self::of(file, path)
    }

    /// Like [`open`](Self::open), for a file that is already open. `path` names it in errors.
    pub fn of(file: File, path: &Path) -> Result<Self, StorageError> {
        let failed = |source| StorageError::Snapshot { path: path.to_owned(), source };
        let io = |source| failed(SnapshotError::Io { action: "open", source });
        let file_bytes = file.metadata().map_err(io)?.len();
        let start = embedded::snapshot_start(&file, file_bytes).map_err(failed)?;
        let end = super::trailer::snapshot_end(&file, file_bytes).map_err(io)?;
        let size_bytes = end.saturating_sub(start);
        let source = SnapshotRange { file, start, size_bytes, file_bytes };
        let (header, head_bytes) = source.head().map_err(failed)?;
        let mut digest = [0; DIGEST_BYTES];
        let end = end
            .checked_sub(DIGEST_BYTES as u64)
            .ok_or_else(|| failed(SnapshotError::Truncated { place: "its digest".into() }))?;
        source.file.read_exact_at(&mut digest, end).map_err(io)?;
        let path = path.to_owned();
        let is_hashed = false.into();
        Ok(Self {
            open: Arc::new(OpenFile {
                path,
                source,
                header,
                head_bytes,
                digest,
                removal: OnceLock::new(),
                is_hashed,
                verification: Mutex::default(),
            }),
        })
    }

    /// Opens a file and verifies all of it. Blocks.
    ///
    /// # Errors
    /// It belongs to a cluster other than `expected`, is corrupt, or has a newer format.
    pub fn open_verified(path: &Path, expected: ClusterId) -> Result<Self, StorageError> {
        let file = Self::open(path)?;
        file.check_cluster(expected)?;
        file.verify(|_| {})?;
        Ok(file)
    }

    /// Verifies the whole file. `read` receives the number of bytes read so far. Blocks.
    ///
    /// # Errors
    /// It is corrupt, or has a newer format.
    pub fn verify(&self, mut read: impl FnMut(u64)) -> Result<(), StorageError> {
        let SnapshotRange { file, start, file_bytes, .. } = &self.open.source;
        let mut reader = self.hashing_reader()?;
        if *start > 0 {
            let database = |offset: u64| read(offset.min(*start));
            embedded::verify(file, *file_bytes, database).map_err(|source| self.error(source))?;
        }
        while reader.next_chunk().map_err(|source| self.error(source))?.is_some() {
            read(start + reader.position_bytes());
        }
        read(*file_bytes);
        self.set_hashed();
        Ok(())
    }

    /// Verifies the file on a second thread, unless this process has done so, while `load` runs.
    #[cfg(feature = "cli")]
    pub(crate) fn verify_during<T>(
        &self,
        mut read: impl FnMut(u64) + Send,
        load: impl FnOnce() -> T,
    ) -> Result<T, StorageError> {
        if self.open.is_hashed.load(Ordering::Relaxed) {
            read(self.file_bytes());
            return Ok(load());
        }
        let (succeeded, verification) = std::sync::mpsc::sync_channel(1);
        *self.open.verification.lock() = Some(verification);
        // The receiver is gone if the load has failed.
        let verify = move || self.verify(read).map(|()| succeeded.send(()));
        let name = "snapshot-verify";
        let (loaded, verified) = crate::runtime::run_in_parallel(name, load, verify)
            .map_err(|source| StorageError::Thread { name, source })?;
        verified.map(|_sent| loaded)
    }

    /// Calls `read` until it returns false, which it must do after the last chunk. Succeeds only if
    /// the digest matches: it is computed meanwhile, or awaited from another thread.
    pub(crate) fn read_verified(
        &self,
        mut read: impl FnMut(&mut dyn Chunks) -> Result<bool, StorageError>,
    ) -> Result<(), StorageError> {
        let reader = self.reader()?;
        let verification = self.open.verification.lock().take();
        let mut reader = if verification.is_some() { reader.without_digest() } else { reader };
        while read(&mut reader)? {}
        let verified = verification.map_or(Ok(()), |succeeded| succeeded.recv());
        verified.map_err(|_| self.error(SnapshotError::DigestMismatch))
    }

    /// Like [`verify`](Self::verify) for a file whose digest this process computed while writing
    /// it.
    pub(crate) fn verify_written(&self, digest: [u8; DIGEST_BYTES]) -> Result<(), StorageError> {
        self.set_hashed();
        let mut reader = self.reader()?.expecting(digest);
        while reader.next_chunk().map_err(|source| self.error(source))?.is_some() {}
        Ok(())
    }

    /// Records that this process has computed the digest.
    pub(crate) fn set_hashed(&self) {
        self.open.is_hashed.store(true, Ordering::Relaxed);
    }

    /// Returns a reader of the snapshot's bytes, without a trailer.
    pub fn bytes(&self) -> impl io::Read {
        io::Read::take(self.open.source.from(0), self.size_bytes())
    }

    /// The file's path.
    pub fn path(&self) -> &Path {
        &self.open.path
    }

    /// The snapshot's header.
    pub fn header(&self) -> &SnapshotHeader {
        &self.open.header
    }

    /// The length of the snapshot, in bytes.
    pub fn size_bytes(&self) -> u64 {
        self.open.source.size_bytes
    }

    /// The length of the enclosing file, in bytes.
    pub fn file_bytes(&self) -> u64 {
        self.open.source.file_bytes
    }

    /// The SHA-256 at the end of the snapshot, which identifies its contents.
    pub fn digest(&self) -> [u8; DIGEST_BYTES] {
        self.open.digest
    }

    /// Fills `bytes` from `offset` on, and returns the number of bytes read.
    pub fn read_at(&self, bytes: &mut [u8], offset: u64) -> io::Result<usize> {
        self.open.source.read_at(bytes, offset)
    }

    /// Refuses a file of another cluster.
    pub(crate) fn check_cluster(&self, expected: ClusterId) -> Result<(), StorageError> {
        self.header().check_cluster(expected).map_err(|source| self.error(source))
    }

    /// Returns a reader of the contents. Once it reaches the end, the contents are known to match
    /// the file's digest.
    pub(crate) fn reader(&self) -> Result<SnapshotReader<impl io::Read>, StorageError> {
        let reader = self.hashing_reader()?;
        let is_hashed = self.open.is_hashed.load(Ordering::Relaxed);
        Ok(if is_hashed { reader.without_digest() } else { reader })
    }

    /// A reader that always verifies the digest.
    fn hashing_reader(&self) -> Result<SnapshotReader<impl io::Read>, StorageError> {
        let input = BufReader::with_capacity(READ_BUFFER_BYTES, self.open.source.from(0));
        let reader = SnapshotReader::open(input).map_err(|source| self.error(source))?;
        Ok(reader.expecting(self.digest()))
    }

    /// Iterates over the chunks of `table` in their stored form. Only their own checksums are
    /// verified.
    pub(crate) fn stored_chunks(&self, table: Table) -> StoredChunks<'_> {
        let input = self.open.source.from(self.open.head_bytes);
        StoredChunks { file: self, input, table, number: 0, chunk: StoredChunk::empty() }
    }

    /// Returns the next record of a chunk of this file, or `None` after the last.
    pub(crate) fn next_record<'a>(
        &self,
        chunk: &mut Chunk<'a>,
    ) -> Result<Option<Record<'a>>, StorageError> {
        chunk.next_record().map_err(|source| self.error(source))
    }

    /// Returns the error for contents that contradict the header or each other.
    pub(crate) fn contradiction(&self, reason: &'static str) -> StorageError {
        self.error(SnapshotError::Contradiction { reason })
    }

    /// Adds this file's path to an error.
    pub(crate) fn error(&self, source: SnapshotError) -> StorageError {
        StorageError::Snapshot { path: self.open.path.clone(), source }
    }

    /// Removes the file when its last handle is dropped.
    pub(crate) fn set_temporary(&self) {
        self.open.removal.get_or_init(|| Removal(self.open.path.clone()));
    }

    pub(crate) fn downgrade(&self) -> WeakSnapshotFile {
        WeakSnapshotFile(Arc::downgrade(&self.open))
    }
}

/// An iterator over the chunks of one table.
pub(crate) struct StoredChunks<'a> {
    file: &'a SnapshotFile,
    input: FromOffset<'a>,
    table: Table,
    number: u64,
    chunk: StoredChunk,
}

impl StoredChunks<'_> {
    /// Returns the next chunk, or `None` after the last one of the table.
    pub(crate) fn next(&mut self) -> Result<Option<&StoredChunk>, StorageError> {
        let file = self.file;
        self.seek().map_err(|source| file.error(source)).map(|found| found.then_some(&self.chunk))
    }

    fn seek(&mut self) -> Result<bool, SnapshotError> {
        loop {
            let offset = self.input.offset;
            self.chunk.read_head(&mut self.input, self.number)?;
            self.number += 1;
            match self.chunk.table() {
                Some(table) if table < self.table => {
                    self.input.offset = offset + self.chunk.file_bytes();
                }
                Some(table) if table == self.table => {
                    return self.chunk.read_bytes(&mut self.input).map(|()| true);
                }
                _ => return Ok(false),
            }
        }
    }
}

impl SnapshotRange {
    /// Returns the header and the offset of the first chunk.
    fn head(&self) -> Result<(SnapshotHeader, u64), SnapshotError> {
        let reader = SnapshotReader::open(self.from(0))?;
        Ok((reader.header().clone(), reader.head_bytes()))
    }

    fn from(&self, offset: u64) -> FromOffset<'_> {
        FromOffset { source: self, offset }
    }

    fn read_at(&self, bytes: &mut [u8], offset: u64) -> io::Result<usize> {
        let left = usize::try_from(self.size_bytes.saturating_sub(offset)).unwrap_or(usize::MAX);
        // The reader verifies a trailer, but not that of an embedded snapshot, which covers more.
        let length = if self.start == 0 { bytes.len() } else { bytes.len().min(left) };
        let bytes = &mut bytes[..length];
        let offset = self.start + offset;
        let mut filled = 0;
        while filled < bytes.len() {
            match self.file.read_at(&mut bytes[filled..], offset + filled as u64) {
                Ok(0) => break,
                Ok(read) => filled += read,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(filled)
    }
}

/// A reader with its own offset, because all handles share the file's offset.
struct FromOffset<'a> {
    source: &'a SnapshotRange,
    offset: u64,
}

impl io::Read for FromOffset<'_> {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        let read = self.source.read_at(bytes, self.offset)?;
        self.offset += read as u64;
        Ok(read)
    }
}
