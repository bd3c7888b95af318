//! The limits and checks of earlier formats, each as its differences from the next.

use crate::access::Grants;
use crate::machine::rules::FormatRules;
use crate::types::access::is_name;
use crate::types::command_format::{COMMAND_FORMAT_5, COMMAND_FORMAT_FIRST};
use crate::types::limits::{REQUEST_BYTES_MAX, TXN_OPERATIONS_MAX};

/// Longest name of a user or role in format 1, in bytes.
const FORMAT_1_NAME_BYTES_MAX: usize = 128;

const FORMATS_2_AND_4: FormatRules =
    FormatRules { roles: 1_000, node_name_bytes: 128, has_findings: false, ..FormatRules::CURRENT };

const FORMAT_1: FormatRules = FormatRules {
    request_bytes: REQUEST_BYTES_MAX,
    txn_operations: TXN_OPERATIONS_MAX,
    key_bytes: 1_024,
    lease_id_min: 1,
    visits_factor: 1,
    is_name: is_plain_name,
    invalid_name: |what| {
        format!("name of a {what}: give 1 to 128 of the characters a-z A-Z 0-9 . _ -")
    },
    lease_grants: Grants::of_user,
    counts_deleted_keys: true,
    stores_wording: true,
    rechecks_anonymous: false,
    ..FORMATS_2_AND_4
};

/// Returns the rules of a format.
pub(in crate::machine) const fn of_format(format: u8) -> &'static FormatRules {
    match format {
        COMMAND_FORMAT_5.. => &FormatRules::CURRENT,
        COMMAND_FORMAT_FIRST => &FORMAT_1,
        _ => &FORMATS_2_AND_4,
    }
}

fn is_plain_name(name: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    is_name(name) && name.len() <= FORMAT_1_NAME_BYTES_MAX && name.bytes().all(is_plain)
}
