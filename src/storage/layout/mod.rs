//! What lies in the tables of the state's LMDB environment, byte by byte.
//!
//! | table        | key                                | value                                    |
//! |--------------|------------------------------------|------------------------------------------|
//! | `keys`       | the user's key                     | its newest version, without the value    |
//! | `history`    | revision                           | one version: key, value, chain pointers  |
//! | `sessions`   | client id, `u128`                  | the responses kept for the client        |
//! | `answers`    | client id, `u128`; sequence, `u64` | one response too long for `sessions`     |
//! | `members`    | node id, `u64`                     | its published addresses                  |
//! | `meta`       | `state`                            | how far the state is applied             |
//! | `meta`       | `roster`                           | node ids given, joins, incarnations      |
//! | `access`     | kind, name                         | a user, a role or an access key          |
//! | `tombstones` | as `history`                       | the tombstones of staged deletes         |
//! | `signatures` | date, `u64`; signature             | the response to a signed request         |
//! | `leases`     | lease, `i64`                       | whose it is, and until when it lives     |
//! | `leased_keys`| lease, `i64`; the user's key       | nothing: the key is attached to it       |
//! | `recent`     | as `history`                       | versions written during a backfill       |
//!
//! Integers are big-endian, so that LMDB's byte order is their order. A value is stored once, in
//! `history`, which only grows at its end. `keys` and `history` have fixed layouts that are read in
//! place. The small tables are postcard in an [envelope](crate::storage::envelope) with a version
//! and a checksum. `meta` holds the version of all of it ([`meta::LAYOUT_VERSION`]).
//!
//! `recent` is not a [`Table`]: it holds the end of `history`, and a snapshot file stores it there.
//! A staged delete writes its tombstones at a revision of the past. They have a table of their own, so
//! that `history` still only grows at its end; the two tables together are the history.
//!
//! Every decoder refuses what no encoder writes (short, long, impossible fields), because the disk
//! is not trusted.

pub(crate) mod access;
pub(crate) mod history;
pub(crate) mod keys;
pub(crate) mod leases;
pub(crate) mod members;
pub(crate) mod meta;
pub(crate) mod node_registry;
mod place;
pub(crate) mod responses;
pub(crate) mod sealed_record;
pub(crate) mod sessions;
pub(crate) mod signatures;
pub(crate) mod version;

pub(crate) use place::Place;

use crate::types::limits::{
    ENVELOPE_BYTES_MAX, KEY_BYTES_MAX, REQUEST_BYTES_CEILING, TXN_ANSWER_BYTES_MAX,
};

/// Longest value of any table: a session's record, whose answers are many but short, or one long
/// answer, or a user's value. What is longer was not written by us.
pub(crate) const VALUE_BYTES_MAX: usize = 16 << 20;

const _: () = {
    assert!(REQUEST_BYTES_CEILING + ENVELOPE_BYTES_MAX + KEY_BYTES_MAX < VALUE_BYTES_MAX);
    assert!(TXN_ANSWER_BYTES_MAX * 2 < VALUE_BYTES_MAX);
};

/// The name of a table, as LMDB and error messages know it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Table {
    Keys,
    History,
    Sessions,
    Answers,
    Members,
    Meta,
    Access,
    Tombstones,
    Signatures,
    Leases,
    LeasedKeys,
}

impl Table {
    /// Every table, in the order of a snapshot file.
    pub(crate) const ALL: [Self; 11] = [
        Self::Keys,
        Self::History,
        Self::Sessions,
        Self::Answers,
        Self::Members,
        Self::Meta,
        Self::Access,
        Self::Tombstones,
        Self::Signatures,
        Self::Leases,
        Self::LeasedKeys,
    ];

    /// The table's name in LMDB. On disks: never change one.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Keys => "keys",
            Self::History => "history",
            Self::Sessions => "sessions",
            Self::Answers => "answers",
            Self::Members => "members",
            Self::Meta => "meta",
            Self::Access => "access",
            Self::Tombstones => "tombstones",
            Self::Signatures => "signatures",
            Self::Leases => "leases",
            Self::LeasedKeys => "leased_keys",
        }
    }
}

/// Bytes in a table that no encoder wrote.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum LayoutError {
    /// Fewer bytes than the fields need, or more.
    #[error("its length {length} does not fit its fields")]
    Length {
        /// The record's length.
        length: usize,
    },
    /// A field holds a value that is never written.
    #[error("its field {field} is impossible")]
    Field {
        /// Which one.
        field: &'static str,
    },
    /// A checked record is damaged or newer.
    #[error(transparent)]
    Envelope(#[from] crate::storage::envelope::EnvelopeError),
}

/// Splits `N` bytes off the front.
fn take<const N: usize>(bytes: &[u8]) -> Result<(&[u8; N], &[u8]), LayoutError> {
    bytes.split_first_chunk::<N>().ok_or(LayoutError::Length { length: bytes.len() })
}
