//! A snapshot becomes the state, and the state a snapshot.

pub(crate) mod export;
pub(crate) mod fill;
pub(crate) mod install;
pub(crate) mod load;
pub(crate) mod loader;
pub(crate) mod restore;
pub(crate) mod save;
