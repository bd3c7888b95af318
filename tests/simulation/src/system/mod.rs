//! The simulated operating system.
//!
//! All tasks and sockets live on the main thread, in one tokio runtime per process (`executor`). A
//! node's disk threads are real, but only one thread runs at a time, and the seed chooses which
//! (`scheduler`). `c_library` intercepts the calls that wait, read a clock, draw random bytes or
//! write to a disk. Time advances only when nothing can run.

mod c_library;
pub mod executor;
pub mod isolation;
pub mod machine;
pub mod network;
pub mod scheduler;

/// Simulated time, in nanoseconds since the run began.
pub type Nanos = u64;

pub const MICROSECOND: Nanos = 1_000;
pub const MILLISECOND: Nanos = 1_000 * MICROSECOND;
pub const SECOND: Nanos = 1_000 * MILLISECOND;
pub const NEVER: Nanos = Nanos::MAX;
