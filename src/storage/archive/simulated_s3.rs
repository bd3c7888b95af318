//! Replaces `s3` in the simulation.

use std::sync::{Arc, OnceLock};

use object_store::ObjectStore;

use super::Response;

/// The object store that every bucket name resolves to.
pub static STORE: OnceLock<Arc<dyn ObjectStore>> = OnceLock::new();

#[derive(Debug, thiserror::Error)]
#[error("the simulation has no store")]
pub(super) struct NoStore;

pub(super) fn open(_bucket: &str) -> Result<Arc<dyn ObjectStore>, NoStore> {
    STORE.get().cloned().ok_or(NoStore)
}

pub(super) fn advice(_error: &object_store::Error) -> Option<&'static str> {
    None
}

pub(super) fn response(_error: &object_store::Error) -> Response {
    Response::Final
}
