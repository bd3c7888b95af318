//! What the fuzz targets share.
//!
//! A fuzzer without seeds spends its time on the first byte of a format. So each target first
//! encodes some real values with the crate's own encoders and writes them to its corpus directory.
//! The seeds are thus always in the current format.

use std::fs;
use std::path::{Path, PathBuf};

/// Writes the seeds to the corpus directory named on the command line, if there is one.
pub fn plant(seeds: impl IntoIterator<Item = Vec<u8>>) {
    let corpus = std::env::args().skip(1).find(|argument| !argument.starts_with('-'));
    let Some(corpus) = corpus.map(PathBuf::from).filter(|path| path.is_dir()) else { return };
    for (number, seed) in seeds.into_iter().enumerate() {
        let path = corpus.join(format!("seed-{number}"));
        fs::write(&path, seed).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    }
}

/// Calls `read` with the path of a temporary file that holds `bytes` and that only its owner may read.
pub fn with_file<T>(bytes: &[u8], read: impl FnOnce(&Path) -> T) -> T {
    let file = tempfile::NamedTempFile::new().expect("a temporary file");
    fs::write(file.path(), bytes).expect("a writable file");
    read(file.path())
}
