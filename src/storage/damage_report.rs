//! Reporting damage in the state to the node, whoever finds it.
//!
//! The files of the current epoch report damage when they create the error: the LMDB environment
//! and its tables. So no reader has to remember to, and the node
//! repairs itself even when the caller only logs the error or returns it to a client.

use std::sync::{Arc, OnceLock};

use crate::storage::{StorageError, StorageHooks};

/// Where damage is told, once somebody wants to hear of it. Cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct DamageReport(Arc<OnceLock<Arc<dyn StorageHooks>>>);

impl DamageReport {
    /// Has damage told to `hooks` from now on; the first who asks for it hears of it.
    pub(crate) fn tell(&self, hooks: Arc<dyn StorageHooks>) {
        self.0.get_or_init(|| hooks);
    }

    /// Tells of an error, which is damage unless the system or a limit refused.
    #[cold]
    pub(crate) fn report(&self, error: StorageError) -> StorageError {
        if error.is_damage()
            && let Some(hooks) = self.0.get()
        {
            hooks.state_damaged(&error);
        }
        error
    }
}

impl std::fmt::Debug for DamageReport {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("DamageReport")
    }
}
