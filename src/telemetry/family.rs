//! A labelled metric, with one lazily registered handle for each combination of label values.

use std::borrow::Borrow;
use std::collections::HashMap;
use std::hash::Hash;

use crate::sync::RwLock;

/// Handles of one metric, by the values of its labels.
pub(super) struct Family<K, H> {
    handles: RwLock<HashMap<K, H>>,
}

impl<K: Eq + Hash, H: Clone> Family<K, H> {
    pub(super) fn new() -> Self {
        Self { handles: RwLock::new(HashMap::new()) }
    }

    /// Returns the handle for these label values. `make` registers it on first use.
    pub(super) fn get<Q>(&self, values: &Q, make: impl FnOnce() -> H) -> H
    where
        K: Borrow<Q>,
        Q: Eq + Hash + ToOwned<Owned = K> + ?Sized,
    {
        // The map is consistent whenever the lock is free, even after a panic.
        let known = self.handles.read();
        if let Some(handle) = known.get(values) {
            return handle.clone();
        }
        drop(known);
        let mut handles = self.handles.write();
        handles.entry(values.to_owned()).or_insert_with(make).clone()
    }
}
