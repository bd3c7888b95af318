//! Reports corruption of the state to the node, whichever reader detects it.
//!
//! The LMDB environment of the current epoch and its tables report corruption when they create the
//! error. No reader can forget to do so, and the node repairs itself even if the caller only logs
//! the error or returns it to a client.

use std::sync::{Arc, OnceLock};

use crate::storage::{StorageError, StorageHooks};

/// Passes corruption errors to the hooks, once those are registered. Cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct DamageReport(Arc<OnceLock<Arc<dyn StorageHooks>>>);

impl DamageReport {
    /// Reports corruption to `hooks` from now on. Only the first call has an effect.
    pub(crate) fn register(&self, hooks: Arc<dyn StorageHooks>) {
        self.0.get_or_init(|| hooks);
    }

    /// Reports the error if it indicates corruption, and returns it. I/O errors and exceeded limits
    /// are not reported.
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
