//! Locks and tasks with scheduling points. No release contains them.

use std::future::poll_fn;
use std::ops::{Deref, DerefMut};
use std::time::Duration;

use futures_util::future::BoxFuture;
use parking_lot::{MutexGuard, RwLockReadGuard, RwLockWriteGuard};

use crate::entropy;

/// One in this many scheduling points of a torture test yields the processor.
const YIELD_ONE_IN: u32 = 32;
/// One in this many sleeps.
const SLEEP_ONE_IN: u32 = 2_048;
/// The longest sleep, in microseconds.
const SLEEP_MAX_MICROS: u64 = 1_000;

/// A `parking_lot::Mutex` with scheduling points.
#[derive(Debug, Default)]
pub struct Mutex<T>(parking_lot::Mutex<T>);

/// A `parking_lot::RwLock` with scheduling points.
#[derive(Debug, Default)]
pub struct RwLock<T>(parking_lot::RwLock<T>);

impl<T> Mutex<T> {
    /// Creates an unlocked mutex.
    pub const fn new(value: T) -> Self {
        Self(parking_lot::Mutex::new(value))
    }

    /// Waits for the lock.
    pub fn lock(&self) -> MutexGuard<'_, T> {
        acquire(|| self.0.try_lock(), || self.0.lock())
    }
}

impl<T> RwLock<T> {
    /// Creates an unlocked lock.
    pub const fn new(value: T) -> Self {
        Self(parking_lot::RwLock::new(value))
    }

    /// Waits for shared access.
    pub fn read(&self) -> RwLockReadGuard<'_, T> {
        acquire(|| self.0.try_read(), || self.0.read())
    }

    /// Waits for exclusive access.
    pub fn write(&self) -> RwLockWriteGuard<'_, T> {
        acquire(|| self.0.try_write(), || self.0.write())
    }
}

impl<T> Deref for Mutex<T> {
    type Target = parking_lot::Mutex<T>;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl<T> DerefMut for Mutex<T> {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.0
    }
}

impl<T> Deref for RwLock<T> {
    type Target = parking_lot::RwLock<T>;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

/// Adds a scheduling point wherever a task resumes, such as between a send on a channel and its
/// receipt.
pub fn with_scheduling_points<T: 'static>(
    mut task: BoxFuture<'static, T>,
) -> BoxFuture<'static, T> {
    Box::pin(poll_fn(move |context| {
        delay_at_random();
        task.as_mut().poll(context)
    }))
}

#[cfg_attr(not(test), expect(unused_variables, reason = "only the explorer tries a lock"))]
fn acquire<G>(try_lock: impl Fn() -> Option<G>, lock: impl FnOnce() -> G) -> G {
    // The explorer runs all its threads on this one, which therefore must not block.
    #[cfg(test)]
    while IS_EXPLORING.get() {
        shuttle::thread::yield_now();
        if let Some(guard) = try_lock() {
            return guard;
        }
    }
    delay_at_random();
    let guard = lock();
    delay_at_random();
    guard
}

#[expect(clippy::disallowed_methods, reason = "the delay itself is the purpose")]
fn delay_at_random() {
    if !cfg!(feature = "planted-faults") {
        return;
    }
    let draw = entropy::draw::<u32>();
    if draw.is_multiple_of(SLEEP_ONE_IN) {
        std::thread::sleep(Duration::from_micros(entropy::draw::<u64>() % SLEEP_MAX_MICROS));
    } else if draw.is_multiple_of(YIELD_ONE_IN) {
        std::thread::yield_now();
    }
}

#[cfg(test)]
thread_local! {
    static IS_EXPLORING: std::cell::Cell<bool> = const { std::cell::Cell::new(false) };
}

/// Runs `scenario` under as many random schedules of its `shuttle` threads. Returns whether all of
/// them passed.
#[cfg(test)]
pub(crate) fn explore(
    seed: u64,
    schedules: usize,
    scenario: impl Fn() + Send + Sync + 'static,
) -> std::thread::Result<()> {
    let mut config = shuttle::Config::new();
    config.stack_size = 1 << 20;
    config.failure_persistence = shuttle::FailurePersistence::None;
    let scheduler = shuttle::scheduler::RandomScheduler::new_from_seed(seed, schedules);
    let run = || _ = shuttle::Runner::new(scheduler, config).run(scenario);
    IS_EXPLORING.set(true);
    let outcome = std::panic::catch_unwind(std::panic::AssertUnwindSafe(run));
    IS_EXPLORING.set(false);
    outcome
}
