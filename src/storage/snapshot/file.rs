//! One snapshot file on the disk, open for reading.
//!
//! The file stays open while anybody holds a handle, so a transfer always ends on the bytes it
//! began with, whatever happens to the name. When the snapshot store gives a file up, the file is
//! removed with its last handle.

use std::fs::{self, File};
use std::io::{self, BufReader};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use super::arriving::Arrived;
use super::chunk::{Chunk, Record};
use super::embedded;
use super::format::DIGEST_BYTES;
use super::header::SnapshotHeader;
use super::reader::SnapshotReader;
use super::stored::StoredChunk;
use crate::consensus::{TypeConfig, log_id_to_openraft};
use crate::storage::StorageError;
use crate::storage::damage_report::DamageReport;
use crate::storage::error::SnapshotError;
use crate::storage::layout::Table;
use crate::types::ClusterId;

/// Bytes read at a time while verifying.
pub(crate) const READ_BUFFER_BYTES: usize = 1 << 20;

/// A snapshot file. Cheap to clone.
#[derive(Clone, Debug)]
pub struct SnapshotFile {
    open: Arc<OpenFile>,
}

/// What the handles of one file share.
#[derive(Debug)]
struct OpenFile {
    path: PathBuf,
    source: Source,
    header: SnapshotHeader,
    /// Bytes before the first chunk.
    head_bytes: u64,
    digest: [u8; DIGEST_BYTES],
    given_up: AtomicBool,
    /// Set when the file is a part of the state.
    damage: OnceLock<DamageReport>,
}

/// The bytes of a file.
#[derive(Debug)]
struct Source {
    file: File,
    /// Where the snapshot begins; not 0 if it is `embedded`. Offsets count from here.
    start: u64,
    /// The length of the snapshot.
    size_bytes: u64,
    file_bytes: u64,
    /// How many are there already; none = all.
    arrived: Option<Arrived>,
}

impl Drop for OpenFile {
    fn drop(&mut self) {
        if *self.given_up.get_mut()
            && let Err(error) = fs::remove_file(&self.path)
        {
            tracing::warn!(path = %self.path.display(), %error, "cannot remove an old snapshot");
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

    /// The same for a file that is open. `path` names it in errors.
    pub fn of(file: File, path: &Path) -> Result<Self, StorageError> {
        let failed = |source| StorageError::Snapshot { path: path.to_owned(), source };
        let io = |source| failed(SnapshotError::Io { action: "open", source });
        let file_bytes = file.metadata().map_err(io)?.len();
        let start = embedded::snapshot_start(&file, file_bytes).map_err(failed)?;
        let end = super::trailer::snapshot_end(&file, file_bytes).map_err(io)?;
        let size_bytes = end.saturating_sub(start);
        let source = Source { file, start, size_bytes, file_bytes, arrived: None };
        let head = source.head().map_err(failed)?;
        let mut digest = [0; DIGEST_BYTES];
        let end = end
            .checked_sub(DIGEST_BYTES as u64)
            .ok_or_else(|| failed(SnapshotError::Truncated { place: "its digest".into() }))?;
        source.file.read_exact_at(&mut digest, end).map_err(io)?;
        Ok(Self::new(path, source, head, digest))
    }

    /// Opens a file that is still arriving, to be read as it does. It must have `size_bytes` in the end,
    /// and end with `digest`; else reading all of it fails. Blocks until its header is there.
    ///
    /// # Errors
    /// As for [`open`](Self::open), or the header did not come.
    pub fn open_arriving(
        path: &Path,
        size_bytes: u64,
        digest: [u8; DIGEST_BYTES],
        arrived: Arrived,
    ) -> Result<Self, StorageError> {
        let failed = |source| StorageError::Snapshot { path: path.to_owned(), source };
        let file = File::open(path);
        let file = file.map_err(|source| failed(SnapshotError::Io { action: "open", source }))?;
        let source =
            Source { file, start: 0, size_bytes, file_bytes: size_bytes, arrived: Some(arrived) };
        let head = source.head().map_err(failed)?;
        Ok(Self::new(path, source, head, digest))
    }

    fn new(
        path: &Path,
        source: Source,
        (header, head_bytes): (SnapshotHeader, u64),
        digest: [u8; DIGEST_BYTES],
    ) -> Self {
        let (path, given_up) = (path.to_owned(), AtomicBool::new(false));
        let damage = OnceLock::new();
        Self {
            open: Arc::new(OpenFile { path, source, header, head_bytes, digest, given_up, damage }),
        }
    }

    /// Opens a file and reads all of it. Blocks for as long as that takes.
    ///
    /// # Errors
    /// It belongs to another cluster than `expected`, is damaged, or of a newer format.
    pub fn open_verified(path: &Path, expected: ClusterId) -> Result<Self, StorageError> {
        let file = Self::open(path)?;
        file.check_cluster(expected)?;
        file.verify(|_| {})?;
        Ok(file)
    }

    /// Reads all of the file; `read` is told how many bytes of contents that is so far. Blocks for
    /// as long as that takes.
    ///
    /// # Errors
    /// It is damaged, or of a newer format.
    pub fn verify(&self, mut read: impl FnMut(u64)) -> Result<(), StorageError> {
        let Source { file, start, file_bytes, .. } = &self.open.source;
        let mut reader = self.reader()?;
        if *start > 0 {
            let database = |offset: u64| read(offset.min(*start));
            embedded::verify(file, *file_bytes, database).map_err(|source| self.error(source))?;
        }
        while reader.next_chunk().map_err(|source| self.error(source))?.is_some() {
            read(start + reader.position_bytes());
        }
        read(*file_bytes);
        Ok(())
    }

    /// Its bytes, from the first, without a trailer.
    pub fn bytes(&self) -> impl io::Read {
        io::Read::take(self.open.source.from(0), self.size_bytes())
    }

    /// Where it lies.
    pub fn path(&self) -> &Path {
        &self.open.path
    }

    /// What it says of itself.
    pub fn header(&self) -> &SnapshotHeader {
        &self.open.header
    }

    /// Its length, in bytes.
    pub fn size_bytes(&self) -> u64 {
        self.open.source.size_bytes
    }

    /// The length of the file around it, in bytes.
    pub fn file_bytes(&self) -> u64 {
        self.open.source.file_bytes
    }

    /// The SHA-256 at its end: names its contents.
    pub fn digest(&self) -> [u8; DIGEST_BYTES] {
        self.open.digest
    }

    /// Fills `bytes` from the file at `offset`; returns how many there were.
    pub fn read_at(&self, bytes: &mut [u8], offset: u64) -> io::Result<usize> {
        self.open.source.read_at(bytes, offset)
    }

    /// What openraft wants to know of it.
    pub(crate) fn meta(&self) -> Result<openraft::alias::SnapshotMetaOf<TypeConfig>, StorageError> {
        let header = self.header();
        let last_membership = header.stored_membership().ok_or_else(|| {
            self.error(SnapshotError::Contradiction { reason: "its membership is impossible" })
        })?;
        let last_log_id = header.last_log_id.as_ref().map(log_id_to_openraft);
        Ok(openraft::SnapshotMeta { last_log_id, last_membership })
    }

    /// Refuses a file of another cluster.
    pub(crate) fn check_cluster(&self, expected: ClusterId) -> Result<(), StorageError> {
        let found = self.header().cluster_id;
        if found == expected {
            Ok(())
        } else {
            Err(self.error(SnapshotError::OtherCluster { found, expected }))
        }
    }

    /// Refuses a file that was still arriving, and that its receiver has given up since.
    pub(crate) fn check_wanted(&self) -> Result<(), StorageError> {
        let Some(arrived) = &self.open.source.arrived else { return Ok(()) };
        let there = arrived.beyond(0);
        there.map(drop).map_err(|source| self.error(SnapshotError::Io { action: "read", source }))
    }

    /// Reads the contents from the start. Whoever reaches their end knows that they are those that the
    /// file's digest names.
    pub(crate) fn reader(&self) -> Result<SnapshotReader<impl io::Read>, StorageError> {
        let input = BufReader::with_capacity(READ_BUFFER_BYTES, self.open.source.from(0));
        let reader = SnapshotReader::open(input).map_err(|source| self.error(source))?;
        Ok(reader.expecting(self.digest()))
    }

    /// The chunks of `table` as they lie in the file, each checked by itself.
    pub(crate) fn stored_chunks(&self, table: Table) -> StoredChunks<'_> {
        let input = self.open.source.from(self.open.head_bytes);
        StoredChunks { file: self, input, table, number: 0, chunk: StoredChunk::empty() }
    }

    /// Chunk `number`, which begins at `offset`, checked and unpacked.
    pub(crate) fn unpacked_chunk(
        &self,
        number: u64,
        offset: u64,
    ) -> Result<UnpackedChunk, StorageError> {
        let mut stored = StoredChunk::empty();
        let mut raw = Vec::new();
        let mut read = || {
            stored.read(&mut self.open.source.from(offset), number, offset)?;
            stored.records_in(&mut raw).map(|chunk| chunk.table)
        };
        let table = read().map_err(|source| self.error(source))?;
        Ok(UnpackedChunk { table, number, offset, raw })
    }

    /// The next record of a chunk of this file; none after the last one.
    pub(crate) fn next_record<'a>(
        &self,
        chunk: &mut Chunk<'a>,
    ) -> Result<Option<Record<'a>>, StorageError> {
        chunk.next_record().map_err(|source| self.error(source))
    }

    /// That its contents are not what its header says, or contradict each other.
    pub(crate) fn contradiction(&self, reason: &'static str) -> StorageError {
        self.error(SnapshotError::Contradiction { reason })
    }

    /// An error of this file.
    pub(crate) fn error(&self, source: SnapshotError) -> StorageError {
        let error = StorageError::Snapshot { path: self.open.path.clone(), source };
        match self.open.damage.get() {
            Some(damage) => damage.report(error),
            None => error,
        }
    }

    /// Makes damage in this file count as damage in the state, whoever finds it.
    pub(crate) fn report_damage_to(&self, damage: &DamageReport) {
        self.open.damage.get_or_init(|| damage.clone());
    }

    /// Has the file removed when the last handle is gone.
    pub(crate) fn give_up(&self) {
        self.open.given_up.store(true, Ordering::Release);
    }
}

/// A walk over the chunks of one table.
pub(crate) struct StoredChunks<'a> {
    file: &'a SnapshotFile,
    input: FromOffset<'a>,
    table: Table,
    number: u64,
    chunk: StoredChunk,
}

impl StoredChunks<'_> {
    /// The next chunk; none after the last one of the table.
    pub(crate) fn next(&mut self) -> Result<Option<&StoredChunk>, StorageError> {
        let file = self.file;
        self.seek().map_err(|source| file.error(source)).map(|found| found.then_some(&self.chunk))
    }

    fn seek(&mut self) -> Result<bool, SnapshotError> {
        loop {
            let offset = self.input.offset;
            self.chunk.read_head(&mut self.input, self.number, offset)?;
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

/// The records of a chunk that was read by itself.
#[derive(Debug)]
pub(crate) struct UnpackedChunk {
    table: Table,
    number: u64,
    offset: u64,
    raw: Vec<u8>,
}

impl UnpackedChunk {
    /// Its records, from the first.
    pub(crate) fn records(&self) -> Chunk<'_> {
        Chunk::new(self.table, self.number, self.offset, &self.raw)
    }
}

impl Source {
    /// The header, and the bytes before the first chunk.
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
        let (bytes, offset) = (&mut bytes[..length], self.start + offset);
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

/// Reads through a handle's own offset: handles share the file's. Waits for what has not arrived.
struct FromOffset<'a> {
    source: &'a Source,
    offset: u64,
}

impl io::Read for FromOffset<'_> {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        let Source { size_bytes, arrived, .. } = self.source;
        let mut length = bytes.len();
        if let Some(arrived) = arrived.as_ref().filter(|_| self.offset < *size_bytes) {
            let there = arrived.beyond(self.offset)? - self.offset;
            length = length.min(usize::try_from(there).unwrap_or(usize::MAX));
        }
        let read = self.source.read_at(&mut bytes[..length], self.offset)?;
        self.offset += read as u64;
        Ok(read)
    }
}
