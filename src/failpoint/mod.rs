//! Fault injection for tests.
//!
//! - [`crash_point`](crash_point()): named points at which a debug build stops so that it can be
//!   killed.
//! - `planted`: fixed bugs that a special build reintroduces for the torture tests.
//! - `small_disk`: makes a debug build see a smaller disk than it has.
//!
//! Release builds contain none of them.

mod crash_point;
mod planted;
mod small_disk;

pub use crash_point::{
    DIVERGE_VARIABLE, HOLD_VARIABLE, LONG_DELAYS_VARIABLE, VARIABLE as CRASH_POINT_VARIABLE,
    crash_point, diverges_on, stretched,
};
#[cfg(test)]
pub(crate) use planted::PLANTED_HERE;
pub(crate) use planted::{Fault, planted};
pub use small_disk::SMALL_DISK_VARIABLE;
pub(crate) use small_disk::small_disk;
