//! The locks of a node. In a release they are those of `parking_lot`.
//!
//! Test builds put a *scheduling point* before each lock, at which another thread may run first.
//! The torture tests yield or sleep there at random, and the crate's tests can hand the choice to a
//! schedule explorer.

#[cfg(any(test, all(feature = "planted-faults", not(any(simulation, fuzzing)))))]
mod instrumented;

#[cfg(test)]
pub(crate) use instrumented::explore;
#[cfg(any(test, all(feature = "planted-faults", not(any(simulation, fuzzing)))))]
pub use instrumented::{Mutex, RwLock, with_scheduling_points};
pub use parking_lot::{Condvar, MappedMutexGuard, MutexGuard, RwLockReadGuard, RwLockWriteGuard};
#[cfg(not(any(test, all(feature = "planted-faults", not(any(simulation, fuzzing))))))]
pub use {
    parking_lot::{Mutex, RwLock},
    std::convert::identity as with_scheduling_points,
};
