//! Authentication and authorization.
//!
//! Users, roles and access keys are replicated. As this node applies changes to them, the actor
//! publishes an immutable [`AuthView`] of each revision. Requests read that view directly, without
//! going through a mailbox.
//!
//! A node with a cluster key has a [`Keyring`], with which it verifies every request. A node
//! without one runs without authentication: every caller is
//! [`Principal::anyone`](crate::types::Principal::anyone), who may do everything. Such a node
//! refuses to start if other machines could connect to it.
//!
//! A new cluster has no users. The leader adds the first one, root, with an access key that every
//! node can derive from the cluster key.
//!
//! # On failure
//! The last published view remains in effect while the actor restarts.

mod actor;
mod bootstrap;
mod denial;
mod handle;
mod keyring;
mod peer_keys;
mod reseal;
mod uses;
mod view;

pub(super) use actor::AuthActor;
#[cfg(test)]
pub(super) use actor::AuthMessage;
pub use denial::Denial;
pub use handle::{AuthHandle, Credential};
pub use keyring::{ActiveKeys, ClientKeys, Keyring};
pub use peer_keys::PeerKeys;
pub use view::{AccessWatch, AuthView};
