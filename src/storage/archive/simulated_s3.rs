//! Replaces `s3` in the simulation.

use std::sync::{Arc, OnceLock};

use object_store::ObjectStore;

/// The object store that every bucket name resolves to.
pub static STORE: OnceLock<Arc<dyn ObjectStore>> = OnceLock::new();

pub(super) fn open(_bucket: &str) -> Result<Arc<dyn ObjectStore>, String> {
    STORE.get().cloned().ok_or_else(|| "the simulation has no store".to_owned())
}
