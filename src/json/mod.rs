//! The JSON representation of the cluster and its users. The command line (`-o json`) and the HTTP
//! API share it, and it is a stable interface for both.
//!
//! Field names follow those of [`types`](crate::types). Numbers are JSON numbers, and bytes are
//! base64.

mod access;
mod bytes;
mod cluster;
mod load;

pub use access::{KeyJson, RangeJson, RoleJson, UserJson, WhoAmIJson, date};
pub use bytes::Base64;
pub use cluster::{JoinJson, MemberJson, StatusJson, member_role, node_role};
pub(crate) use load::LoadJson;
#[cfg(feature = "cli")]
pub(crate) use load::Rates;
