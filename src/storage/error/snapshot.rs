//! The errors of snapshot files.

use std::io;

use crate::types::ClusterId;

/// Why a snapshot cannot be read. The enclosing error names the file.
#[derive(Debug, thiserror::Error)]
pub enum SnapshotError {
    /// The file is of another type.
    #[error("it is not a snapshot file")]
    NotASnapshot,
    /// A database that etcd wrote.
    #[error("it was written by etcd; import it with 'chainfire import --from-etcd-snapshot'")]
    EtcdDatabase,
    /// A newer release wrote it.
    #[error("it has format {found}, this release reads up to {newest}; run the newer release")]
    NewerFormat {
        /// Its format.
        found: u32,
        /// The newest format this release reads.
        newest: u32,
    },
    /// It belongs to another cluster.
    #[error("it belongs to cluster {found}, this node to cluster {expected}")]
    OtherCluster {
        /// The cluster in its header.
        found: ClusterId,
        /// This node's cluster.
        expected: ClusterId,
    },
    /// The header is corrupt.
    #[error("its header is corrupt: {reason}; fetch it again")]
    CorruptHeader {
        /// What is wrong with it.
        reason: String,
    },
    /// A chunk is corrupt.
    #[error("its chunk {chunk} is corrupt: {reason}; fetch it again")]
    CorruptChunk {
        /// The chunk's number, counted from 0.
        chunk: u64,
        /// What is wrong with it.
        reason: &'static str,
    },
    /// The file is truncated.
    #[error("it is truncated in {place}; fetch it again")]
    Truncated {
        /// The part in which the file ends.
        place: String,
    },
    /// Every chunk is intact, but the digest of the whole file does not match.
    #[error("its digest does not match its contents; fetch it again")]
    DigestMismatch,
    /// There are bytes after the trailer.
    #[error("it has trailing bytes; fetch it again")]
    TrailingBytes,
    /// The number of records in a table differs from the header.
    #[error("table {table} has {found} records, its header declares {expected}; fetch it again")]
    WrongCount {
        /// The table.
        table: &'static str,
        /// The number of records read.
        found: u64,
        /// The number in the header.
        expected: u64,
    },
    /// The state in the file does not match the header.
    #[error("its contents contradict its header: {reason}; fetch it again")]
    Contradiction {
        /// What differs.
        reason: &'static str,
    },
    /// An I/O operation failed.
    #[error("cannot {action} it: {source}")]
    Io {
        /// The operation.
        action: &'static str,
        /// The operating system's error.
        source: io::Error,
    },
}
