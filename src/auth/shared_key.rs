//! A cluster key that `chainfire etcd` generates, and that members pass to each other.
//!
//! No operator keeps a copy, so a backup must be usable without it. Password hashes are therefore
//! stored as etcd stores them, without encryption. Secrets of access keys stay encrypted, and a
//! backup never contains the cluster key.

use rand::CryptoRng;

use super::credentials::DEFAULT_CLUSTER_NAME;
use super::password::PASSWORD_ID;
use super::seal::NONCE_BYTES;
use super::{ClusterKey, SealedFor, SecretKey};
use crate::types::ClusterId;

/// The ID of every such key: stored data is bound to no particular file.
const NO_FILE: ClusterId = ClusterId(0);

/// The format byte of a password hash that is not encrypted.
pub(super) const UNSEALED: u8 = 2;

impl ClusterKey {
    pub(crate) fn generate_shared(rng: &mut impl CryptoRng) -> Self {
        Self { cluster_id: NO_FILE, ..Self::generate(DEFAULT_CLUSTER_NAME, rng) }
    }

    pub(crate) fn is_shared(&self) -> bool {
        self.cluster_id == NO_FILE
    }

    /// Returns a password hash as it is stored.
    pub(crate) fn stored_hash(
        &self,
        hash: &SecretKey,
        of: &SealedFor<'_>,
        nonce: [u8; NONCE_BYTES],
    ) -> Vec<u8> {
        if self.is_shared() {
            [&[UNSEALED], hash.expose().as_bytes()].concat()
        } else {
            self.master_key.seal(hash, of, nonce)
        }
    }
}

/// Returns a password hash that is stored without encryption.
pub(super) fn unsealed_hash(stored: &[u8], of: &SealedFor<'_>) -> Option<SecretKey> {
    let hash = stored.strip_prefix(&[UNSEALED]).filter(|_| of.key_id.starts_with(PASSWORD_ID))?;
    str::from_utf8(hash).ok().map(SecretKey::new)
}
