//! The tables `leases` and `leased_keys`: leases, and which keys are attached to each.
//!
//! ```text
//! leases       key: [lease: i64]                   value: envelope of a `StoredLease`
//!              key: [0x8000_0000][group: u32]       value: the group's deadlines, each a u64 LE
//! leased_keys  key: [lease: i64][the user's key]    value: nothing
//! ```
//!
//! Leases are renewed constantly, and a renewal changes only the deadline. So deadlines are stored
//! together in groups. Each lease has a slot, and one record holds the `GROUP_SLOTS` slots from
//! `GROUP_SLOTS * group` on. The value of an unused slot is meaningless. No lease has an ID in the
//! range of the groups' keys. Before command format 2, all IDs are positive.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{LayoutError, take};
use crate::storage::envelope;
use crate::types::{LeaseId, Principal};

/// The newest version of the record of a lease, and the one written.
const VERSION: u8 = 2;

/// The number of deadlines in one record, chosen so that the record fits in a page.
pub(crate) const GROUP_SLOTS: usize = 500;

/// Marks the key of a group.
const IS_GROUP: u64 = 1 << 63;

/// A key of the table `leases`.
pub(crate) type LeaseKey = [u8; 8];

/// A record of the table `leases`. A value of `None` deletes it.
pub(crate) type LeaseRecord = (LeaseKey, Option<Vec<u8>>);

/// A lease without its deadline.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StoredLease {
    /// The principal that requested the lease.
    pub(crate) owner: Principal,
    /// Its TTL, in milliseconds of replicated time.
    pub(crate) ttl_ms: u64,
    /// The slot of its deadline.
    pub(crate) slot: u64,
}

/// All records of the table `leases`.
#[derive(Debug, Default)]
pub(crate) struct StoredLeases {
    pub(crate) leases: BTreeMap<LeaseId, StoredLease>,
    pub(crate) groups: BTreeMap<u64, Vec<u64>>,
}

impl StoredLeases {
    /// Adds a record.
    pub(crate) fn add(&mut self, key: &[u8], value: &[u8]) -> Result<(), LayoutError> {
        let (key, []) = take::<8>(key)? else {
            return Err(LayoutError::Length { length: key.len() });
        };
        let key = u64::from_be_bytes(*key);
        if key >> 32 != IS_GROUP >> 32 {
            self.leases.insert(key.cast_signed(), envelope::unseal(VERSION, value)?);
            return Ok(());
        }
        let (deadlines, rest) = value.as_chunks::<8>();
        if deadlines.len() != GROUP_SLOTS || !rest.is_empty() {
            return Err(LayoutError::Length { length: value.len() });
        }
        let deadlines = deadlines.iter().map(|deadline| u64::from_le_bytes(*deadline));
        self.groups.insert(key & !IS_GROUP, deadlines.collect());
        Ok(())
    }
}

/// The key of a lease.
pub(crate) fn lease_key(id: LeaseId) -> LeaseKey {
    id.to_be_bytes()
}

/// The record of a lease.
pub(crate) fn lease_record(id: LeaseId, lease: &StoredLease) -> LeaseRecord {
    (lease_key(id), Some(envelope::seal(VERSION, lease)))
}

/// The record of a group.
pub(crate) fn group_record(group: u64, deadlines: &[u64]) -> LeaseRecord {
    let value: Vec<[u8; 8]> = deadlines.iter().map(|deadline| deadline.to_le_bytes()).collect();
    ((IS_GROUP | group).to_be_bytes(), Some(value.into_flattened()))
}

/// Encodes the `leased_keys` key that attaches `key` to a lease.
pub(crate) fn encode_leased_key(id: LeaseId, key: &[u8]) -> Vec<u8> {
    [&lease_key(id)[..], key].concat()
}

/// The inverse of [`encode_leased_key`].
pub(crate) fn decode_leased_key(bytes: &[u8]) -> Result<(LeaseId, &[u8]), LayoutError> {
    let (id, key) = take::<8>(bytes)?;
    if key.is_empty() {
        return Err(LayoutError::Field { field: "key" });
    }
    Ok((LeaseId::from_be_bytes(*id), key))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_are_pinned() {
        let lease = StoredLease { owner: Principal("ann".to_owned()), ttl_ms: 300, slot: 5 };
        let (key, value) = lease_record(0x0102, &lease);
        let value = value.expect("it is there");
        assert_eq!(key, [0, 0, 0, 0, 0, 0, 1, 2]);
        assert_eq!(value[envelope::ENVELOPE_BYTES..], [3, b'a', b'n', b'n', 0xac, 2, 5]);
        let deadlines: Vec<u64> = (0..GROUP_SLOTS as u64).collect();
        let (group_key, group) = group_record(3, &deadlines);
        let group = group.expect("it is there");
        assert_eq!(group_key, [0x80, 0, 0, 0, 0, 0, 0, 3]);
        assert_eq!((group.len(), &group[8..16]), (4_000, &[1, 0, 0, 0, 0, 0, 0, 0][..]));
        let mut stored = StoredLeases::default();
        stored.add(&key, &value).expect("a lease");
        stored.add(&group_key, &group).expect("a group");
        assert_eq!((&stored.leases[&0x0102], &stored.groups[&3]), (&lease, &deadlines));
        for (key, value) in [(&key[1..], &value[..]), (&group_key, &group[1..]), (&key, &group)] {
            assert!(stored.add(key, value).is_err());
        }
        let attached = encode_leased_key(0x0102, b"key");
        assert_eq!(attached, [0, 0, 0, 0, 0, 0, 1, 2, b'k', b'e', b'y']);
        assert_eq!(decode_leased_key(&attached), Ok((0x0102, &b"key"[..])));
        assert!(decode_leased_key(&attached[..8]).is_err());
    }
}
