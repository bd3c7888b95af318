//! Decrypts the encrypted secrets of a snapshot, without a running node.

use super::password::PASSWORD_ID;
use super::{ClusterKey, SealedFor, SecretKey};
use crate::types::AccessKey;
use crate::types::access::Password;

/// Returns the secret of an access key, or `None` if it was not encrypted under `key`.
pub(crate) fn access_key_secret(key: &ClusterKey, stored: &AccessKey) -> Option<SecretKey> {
    open(key, &stored.id, stored.version, &stored.sealed_secret)
}

/// Returns the hash of a password, or `None` if it was not encrypted under `key`.
pub(crate) fn password_hash(key: &ClusterKey, stored: &Password) -> Option<SecretKey> {
    open(key, &format!("{PASSWORD_ID} {}", stored.user), stored.version, &stored.sealed_hash)
}

/// Returns whether only the right key opens a password.
#[cfg(feature = "cli")]
pub(crate) fn is_encrypted(stored: &Password) -> bool {
    stored.sealed_hash.first() != Some(&super::shared_key::UNSEALED)
}

fn open(key: &ClusterKey, key_id: &str, version: u64, sealed: &[u8]) -> Option<SecretKey> {
    key.open(sealed, &SealedFor { cluster_id: key.cluster_id, key_id, version }).ok()
}
