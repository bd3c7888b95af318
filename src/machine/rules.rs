//! The limits on a request that can be checked without the state, and the other rules that depend
//! on the command format.

use super::legacy;
use crate::access::Grants;
use crate::types::access::{ROLES_MAX, is_name};
use crate::types::command_format::COMMAND_FORMAT_VERSION;
use crate::types::limits::{
    KEY_BYTES_MAX, KEYS_VISITED_FACTOR, NODE_NAME_BYTES_MAX, REQUEST_BYTES_CEILING,
    REQUEST_BYTES_MAX, TXN_OPERATIONS_CEILING, TXN_OPERATIONS_MAX,
};
use crate::types::{AccessTables, LeaseId};

/// The lowest lease ID. The storage uses the IDs below it for other records.
const LEASE_ID_MIN: LeaseId = LeaseId::MIN + (1 << 32);

/// The limits on the size and contents of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestRules {
    /// The command format.
    pub format: u8,
    /// The maximum total size of keys and values, in bytes.
    pub request_bytes: usize,
    /// The maximum number of operations in one list of a transaction.
    pub txn_operations: usize,
}

impl RequestRules {
    /// What a node accepts by default.
    pub const DEFAULT: Self = Self {
        format: COMMAND_FORMAT_VERSION,
        request_bytes: REQUEST_BYTES_MAX,
        txn_operations: TXN_OPERATIONS_MAX,
    };

    /// Returns the limits that apply checks in a command of `format`. They must be the same on
    /// every member.
    pub const fn of_format(format: u8) -> Self {
        let FormatRules { request_bytes, txn_operations, .. } = *legacy::rules::of_format(format);
        Self { format, request_bytes, txn_operations }
    }

    /// Returns the rules that no setting changes.
    pub(super) fn fixed(self) -> &'static FormatRules {
        legacy::rules::of_format(self.format)
    }

    pub(super) fn key_bytes(self) -> usize {
        self.fixed().key_bytes
    }

    pub(crate) fn roles(self) -> usize {
        self.fixed().roles
    }

    pub(super) fn is_lease_id(self, id: LeaseId) -> bool {
        id != 0 && id >= self.fixed().lease_id_min
    }
}

/// The limits and checks that a command format fixes. They must be the same on every member.
pub(super) struct FormatRules {
    pub(super) request_bytes: usize,
    pub(super) txn_operations: usize,
    pub(super) key_bytes: usize,
    pub(super) roles: usize,
    pub(super) node_name_bytes: usize,
    pub(super) lease_id_min: LeaseId,
    /// How many times `keys_visited_max` a command may visit.
    pub(super) visits_factor: u64,
    /// Checks the name of a user or role.
    pub(super) is_name: fn(&str) -> bool,
    /// Words the refusal of a name, given what it names.
    pub(super) invalid_name: fn(&str) -> String,
    /// Looks up a user's permissions for the keys of a lease.
    pub(super) lease_grants: fn(&AccessTables, &str) -> Option<Grants>,
    /// Whether a deleted key counts as a visit at the current revision.
    pub(super) counts_deleted_keys: bool,
    /// Whether a refusal is stored with its explanation.
    pub(super) stores_wording: bool,
    /// Whether `auth enable` refuses the anonymous commands that were in flight.
    pub(super) rechecks_anonymous: bool,
    /// Whether the leader prepares findings, so that a command can be outdated.
    pub(super) has_findings: bool,
}

impl FormatRules {
    /// The rules of the newest format.
    pub(super) const CURRENT: Self = Self {
        request_bytes: REQUEST_BYTES_CEILING,
        txn_operations: TXN_OPERATIONS_CEILING,
        key_bytes: KEY_BYTES_MAX,
        roles: ROLES_MAX,
        node_name_bytes: NODE_NAME_BYTES_MAX,
        lease_id_min: LEASE_ID_MIN,
        visits_factor: KEYS_VISITED_FACTOR,
        is_name,
        invalid_name: |what| {
            format!("{what} name: use 1 to 256 bytes, no control characters and no leading @")
        },
        // A user may have nothing but a certificate.
        lease_grants: |tables, name| {
            tables.users.get(name).map(|user| Grants::of_roles(tables, &user.roles))
        },
        counts_deleted_keys: false,
        stores_wording: false,
        rechecks_anonymous: true,
        has_findings: true,
    };
}
