//! The tasks of a whole node, by owner.

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::Arc;

use futures_util::FutureExt as _;
use futures_util::future::join_all;

use super::Tasks;
use crate::sync::Mutex;

#[cfg(test)]
tokio::task_local! {
    /// The owner and the name of a task that is to panic in each node that this task starts.
    pub(crate) static PANIC_AT_START: (&'static str, &'static str);
}

/// The tasks of one start of a node. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct TaskTree(Arc<Mutex<BTreeMap<&'static str, Tasks>>>);

impl TaskTree {
    /// The owner of what cannot be restarted in place: listeners, connections and threads.
    pub const SUPERVISOR: &str = "supervisor";

    /// Creates a tree without tasks.
    pub fn new() -> Self {
        let tree = Self::default();
        #[cfg(test)]
        let _unplanned = PANIC_AT_START.try_with(|(owner, task)| tree.of(owner).inject_panic(task));
        tree
    }

    /// Returns the tasks of an owner.
    pub fn of(&self, owner: &'static str) -> Tasks {
        self.0.lock().entry(owner).or_default().clone()
    }

    /// Returns the tasks of [`SUPERVISOR`](Self::SUPERVISOR).
    pub fn root(&self) -> Tasks {
        self.of(Self::SUPERVISOR)
    }

    /// Returns every owner with its tasks, by name.
    pub fn owners(&self) -> Vec<(&'static str, Tasks)> {
        self.0.lock().clone().into_iter().collect()
    }

    /// [Stops](Tasks::stop) the tasks of every owner.
    pub fn stop(&self) -> impl Future<Output = ()> + use<> {
        join_all(self.owners().iter().map(|(_, tasks)| tasks.stop())).map(drop)
    }
}
