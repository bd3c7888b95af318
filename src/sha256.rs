//! All uses of SHA-256, except for the HMACs of [`auth`](crate::auth), which zeroize their keys.
//!
//! Frames, snapshots and the audit log are hashed with the cryptography library that TLS uses. On a
//! processor without SHA-256 instructions, it is twice as fast as `sha2`. A client built without
//! TLS uses `sha2`.

use std::io::{self, Write};

#[cfg(feature = "tls")]
use aws_lc_rs::digest::{Context, SHA256};
#[cfg(not(feature = "tls"))]
use sha2::Digest as _;

/// An incremental SHA-256 hasher.
#[derive(Clone)]
pub struct Sha256 {
    #[cfg(feature = "tls")]
    context: Context,
    #[cfg(not(feature = "tls"))]
    context: sha2::Sha256,
}

impl Sha256 {
    /// Creates a hasher with no input.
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

    /// Returns the hash of all the bytes added.
    pub fn finish(self) -> [u8; 32] {
        #[cfg(feature = "tls")]
        let hash = self.context.finish().as_ref().try_into().expect("SHA-256 has 32 bytes");
        #[cfg(not(feature = "tls"))]
        let hash = self.context.finalize().into();
        hash
    }
}

/// A writer that hashes the bytes written to it.
pub struct Hashed<W> {
    /// The underlying writer.
    pub output: W,
    /// The hash of the bytes that `output` has accepted.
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

/// Returns the SHA-256 hash of `bytes`.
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
    fn the_hash_matches_sha2_however_the_input_is_split() {
        let bytes: Vec<u8> = (0..1_000_u32).map(|index| (index * 7) as u8).collect();
        for length in [0, 1, 55, 56, 63, 64, 65, 127, 1_000] {
            let expected: [u8; 32] = sha2::Sha256::digest(&bytes[..length]).into();
            assert_eq!(sha256(&bytes[..length]), expected, "{length}");
            let mut parts = Sha256::new();
            bytes[..length].chunks(17).for_each(|part| parts.update(part));
            assert_eq!(parts.finish(), expected, "{length}");
        }
    }
}
