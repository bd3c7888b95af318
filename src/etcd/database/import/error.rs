//! Why an import fails.

use std::io;
use std::path::PathBuf;

use crate::client;

#[derive(Debug, thiserror::Error)]
pub enum ImportError {
    /// The options are invalid.
    #[error("{0}")]
    Usage(String),
    /// etcd cannot be read, or its data cannot be imported.
    #[error("etcd: {0}")]
    Etcd(String),
    /// A request to the target failed, or its outcome is unknown.
    #[error(transparent)]
    Client(#[from] client::Error),
    #[error("{}: {source}", path.display())]
    File { path: PathBuf, source: io::Error },
    /// The operator cannot be reached.
    #[error(transparent)]
    Operator(#[from] io::Error),
    /// The import failed after `written` keys were acknowledged.
    #[error("{source}; {written} keys were imported")]
    Stopped { written: u64, source: Box<Self> },
}
