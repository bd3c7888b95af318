//! Snapshot files: the whole state at one point of the log, portable between machines.
//!
//! ```text
//! [magic: 8][format: u32][header length: u32][crc32 of these 16 bytes: u32]
//! [header: envelope of `SnapshotHeader`]
//! chunks, by table and key:
//!   [table: u8][records: u32][raw length: u32][stored length: u32][crc32: u32][stored bytes]
//! [end: a chunk header of table 255, everything else 0, and its crc32]
//! [SHA-256 of everything before: 32]
//! [`trailer`, only in a file saved by etcdctl]
//! ```
//!
//! Integers are big-endian. A chunk's checksum covers its header and its stored bytes, which are an
//! LZ4 block of about `CHUNK_BYTES` of records, each `[key length: u16][value length:
//! u32][key][value]`. The tables and their records are those of `layout`, so that an install
//! appends them as they are.
//!
//! Each kind of corruption is detected and named. A chunk's checksum detects a flipped bit, and
//! identifies the chunk. A missing end marker shows truncation. The header's counts, the table
//! order and the digest detect missing or swapped chunks. A newer format and another cluster's file
//! have errors of their own. A reader never allocates more than one chunk, whatever lengths the
//! file claims.
//!
//! `header`, `format` (limits and chunk headers), `chunk`, `stored`, `writer` and `reader` work on
//! plain bytes. `file` is a file on disk, which may be `embedded` in a file of etcd's format. A
//! stream has the same header and chunks, without the end marker and the digest.

mod chunk;

mod embedded;
mod file;
pub(crate) mod format;
mod header;
mod reader;
mod stored;
mod streamed;
pub(crate) mod trailer;
mod writer;

pub(crate) use chunk::Chunks;
pub(crate) use stored::PieceReader;
pub(crate) use streamed::StreamedFile;

#[cfg(feature = "etcd")]
pub(crate) use embedded::BOLT_MAGIC;
pub use file::SnapshotFile;
pub(crate) use file::WeakSnapshotFile;

pub(crate) use header::RecordCounts;
pub use header::SnapshotHeader;
pub(crate) use header::data_format;
pub(crate) use reader::SnapshotReader;
pub(crate) use writer::{ChunkWriter, SnapshotWriter, encode_head};
