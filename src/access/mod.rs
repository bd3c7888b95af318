//! Authorization.
//!
//! An [`Action`] is any request that a caller can make. [`visit_required_permissions`] lists the
//! permissions that an action requires, and [`Grants`] holds the permissions of one user's roles.
//! Both are pure. The node that receives a request checks it against its current access tables. The
//! state machine checks it again against the tables in force when it applies the command.

mod grants;
mod policy;

pub use grants::{Grants, only_reads};
pub use policy::{Action, KeySpan, RequiredPermission, visit_required_permissions};
