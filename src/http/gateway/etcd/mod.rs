//! etcd's JSON API: the routes, fields and encodings of its gRPC gateway.
//!
//! Keys and values are base64. 64-bit numbers are strings in responses, and strings or numbers in
//! requests. Responses omit fields that have their default value. Enumerations are names or
//! numbers. Both spellings of a field (`range_end`, `rangeEnd`) are accepted. There is one
//! difference: etcd's gateway ignores unknown fields, and this one refuses them, because the client
//! expects them to have an effect.
//!
//! The JSON that `etcd` derives from its definitions cannot serve these routes. It accepts duplicate
//! fields, refuses numbers such as `"1e3"`, omits defaults that are written here (`"ID":"0"`), and
//! is absent from a build without the feature `etcd`.

mod calls;
#[cfg(fuzzing)]
pub mod fuzzing;
mod leases;
mod requests;
mod responses;
mod scalars;

pub(super) use calls::{compaction, delete_range, member_list, put, range, status, txn};
pub(super) use calls::{delete_range_response, put_response, range_response};
pub(super) use leases::{
    lease_grant, lease_keep_alive, lease_list, lease_revoke, lease_time_to_live,
};
pub(super) use responses::EventJson;
pub(super) use scalars::Number;
