//! Exports the state as a snapshot, and installs a snapshot as the state.

pub(crate) mod export;
pub(crate) mod fill;
pub(crate) mod install;
pub(crate) mod load;
pub(crate) mod loader;
pub(crate) mod restore;
pub(crate) mod save;
