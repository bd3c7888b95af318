//! The limits on a request that can be checked without the state.

use crate::types::LeaseId;
use crate::types::access::{ROLES_MAX, is_name};
use crate::types::command_format::{
    COMMAND_FORMAT_5, COMMAND_FORMAT_FIRST, COMMAND_FORMAT_VERSION,
};
use crate::types::limits::{
    KEY_BYTES_MAX, NODE_NAME_BYTES_MAX, REQUEST_BYTES_CEILING, REQUEST_BYTES_MAX,
    TXN_OPERATIONS_CEILING, TXN_OPERATIONS_MAX,
};

/// Longest key in command format 1, in bytes.
const FIRST_KEY_BYTES_MAX: usize = 1_024;
/// Longest name of a user or role in command format 1, in bytes.
const FIRST_NAME_BYTES_MAX: usize = 128;
/// Maximum number of roles up to command format 4.
const FORMAT_4_ROLES_MAX: usize = 1_000;
/// Longest node name up to command format 4, in bytes.
const FORMAT_4_NODE_NAME_BYTES_MAX: usize = 128;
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
        match format {
            COMMAND_FORMAT_FIRST => Self { format, ..Self::DEFAULT },
            _ => Self {
                format,
                request_bytes: REQUEST_BYTES_CEILING,
                txn_operations: TXN_OPERATIONS_CEILING,
            },
        }
    }

    /// Returns whether these are the limits of command format 1, which release 0.1 wrote.
    pub(super) fn is_format_1(self) -> bool {
        self.format == COMMAND_FORMAT_FIRST
    }

    pub(super) fn key_bytes(self) -> usize {
        if self.is_format_1() { FIRST_KEY_BYTES_MAX } else { KEY_BYTES_MAX }
    }

    pub(crate) fn roles(self) -> usize {
        if self.format < COMMAND_FORMAT_5 { FORMAT_4_ROLES_MAX } else { ROLES_MAX }
    }

    pub(super) fn node_name_bytes(self) -> usize {
        if self.format < COMMAND_FORMAT_5 {
            FORMAT_4_NODE_NAME_BYTES_MAX
        } else {
            NODE_NAME_BYTES_MAX
        }
    }

    pub(super) fn is_name(self, name: &str) -> bool {
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
        is_name(name)
            && (!self.is_format_1()
                || name.len() <= FIRST_NAME_BYTES_MAX && name.bytes().all(is_plain))
    }

    pub(super) fn is_lease_id(self, id: LeaseId) -> bool {
        id > 0 || !self.is_format_1() && (LEASE_ID_MIN..0).contains(&id)
    }
}
