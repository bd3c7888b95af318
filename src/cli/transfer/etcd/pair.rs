//! One form for the pairs of both sides, and digests that stand for them in memory.

use std::hash::Hasher as _;

use siphasher::sip128::{Hasher128 as _, SipHasher13};

use crate::etcd::wire::mvccpb;
use crate::types::KeyValue;
use crate::types::import::KeyChange;

/// Most bytes of a key that a message shows.
const SHOWN_BYTES_MAX: usize = 200;

/// 128 bits that stand for a key. Words of 32 bits pack into a map without padding.
pub(super) type KeyDigest = [u32; 4];
/// 64 bits that stand for the rest of a pair.
pub(super) type PairDigest = [u32; 2];

pub(super) fn of_etcd(pair: mvccpb::KeyValue) -> KeyChange {
    let mvccpb::KeyValue { key, value, create_revision, mod_revision, version, lease } = pair;
    let [create_revision, mod_revision, version] =
        [create_revision, mod_revision, version].map(i64::cast_unsigned);
    KeyChange { key, value, mod_revision, create_revision, version, lease }
}

pub(super) fn of_ours(pair: KeyValue) -> KeyChange {
    let KeyValue { key, value, create_revision, mod_revision, version, lease } = pair;
    KeyChange { key, value, mod_revision, create_revision, version, lease }
}

pub(super) fn key_digest(key: &[u8]) -> KeyDigest {
    let digest = SipHasher13::new().hash(key).as_u128();
    [0, 32, 64, 96].map(|shift| (digest >> shift) as u32)
}

/// Digests the value and the lease, and if `is_exact` the revisions and the version.
pub(super) fn pair_digest(pair: &KeyChange, is_exact: bool) -> PairDigest {
    let mut hasher = SipHasher13::new();
    hasher.write_i64(pair.lease);
    if is_exact {
        for number in [pair.create_revision, pair.mod_revision, pair.version] {
            hasher.write_u64(number);
        }
    }
    hasher.write(&pair.value);
    let digest = hasher.finish128().h1;
    [digest as u32, (digest >> 32) as u32]
}

/// Returns a key as a message shows it.
pub(super) fn shown(key: &[u8]) -> String {
    let rest = if key.len() > SHOWN_BYTES_MAX { "..." } else { "" };
    format!("\"{}\"{rest}", key[..key.len().min(SHOWN_BYTES_MAX)].escape_ascii())
}
