//! The only door to SHA-256, except for the HMACs of [`auth`](crate::auth), which wipe their keys.
//!
//! Frames, snapshots and the audit log are hashed by the library that TLS brings: on a processor without
//! instructions for SHA-256 it takes half as long as `sha2`. A client without TLS has `sha2` alone.

use std::io::{self, Write};

#[cfg(feature = "tls")]
use ring::digest::{Context, SHA256};
#[cfg(not(feature = "tls"))]
use sha2::Digest as _;

/// A hash of bytes that come one after the other.
#[derive(Clone)]
pub struct Sha256 {
    #[cfg(feature = "tls")]
    context: Context,
    #[cfg(not(feature = "tls"))]
    context: sha2::Sha256,
}

impl Sha256 {
    /// Of nothing yet.
    #[allow(clippy::new_without_default, reason = "a hash of nothing is no useful default")]
    pub fn new() -> Self {
        #[cfg(feature = "tls")]
        let context = Context::new(&SHA256);
        #[cfg(not(feature = "tls"))]
        let context = sha2::Sha256::new();
        Self { context }
    }

    /// Adds bytes.
    pub fn update(&mut self, bytes: impl AsRef<[u8]>) {
        self.context.update(bytes.as_ref());
    }

    /// The hash of all that was added.
    pub fn finish(self) -> [u8; 32] {
        #[cfg(feature = "tls")]
        let hash = self.context.finish().as_ref().try_into().expect("SHA-256 has 32 bytes");
        #[cfg(not(feature = "tls"))]
        let hash = self.context.finalize().into();
        hash
    }
}

/// A writer that hashes what passes through it.
pub struct Hashed<W> {
    /// Where the bytes go.
    pub output: W,
    /// The hash of what `output` has accepted.
    pub hash: Sha256,
}

impl<W: Write> Write for Hashed<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.output.write(bytes).inspect(|written| self.hash.update(&bytes[..*written]))
    }

    fn flush(&mut self) -> io::Result<()> {
        self.output.flush()
    }
}

/// The hash of some bytes.
pub fn sha256(bytes: &[u8]) -> [u8; 32] {
    let mut hash = Sha256::new();
    hash.update(bytes);
    hash.finish()
}

#[cfg(test)]
mod tests {
    use sha2::Digest as _;

    use super::*;

    #[test]
    fn the_hash_is_that_of_sha2_however_the_bytes_come() {
        let bytes: Vec<u8> = (0..1_000_u32).map(|place| (place * 7) as u8).collect();
        for length in [0, 1, 55, 56, 63, 64, 65, 127, 1_000] {
            let expected: [u8; 32] = sha2::Sha256::digest(&bytes[..length]).into();
            assert_eq!(sha256(&bytes[..length]), expected, "{length}");
            let mut parts = Sha256::new();
            bytes[..length].chunks(17).for_each(|part| parts.update(part));
            assert_eq!(parts.finish(), expected, "{length}");
        }
    }
}
