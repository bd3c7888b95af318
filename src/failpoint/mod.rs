//! Places at which a test can make this process fail.
//!
//! - [`crash_point`](crash_point()): named places at which a debug build stops, to be killed there.
//! - `planted`: faults that were mended, brought back by a build for the torture tests.
//! - `small_disk`: a debug build measures a smaller disk than it has.
//!
//! A release has none of them.

mod crash_point;
mod planted;
mod small_disk;

pub use crash_point::{
    HOLD_VARIABLE, LONG_DELAYS_VARIABLE, OTHERWISE_VARIABLE, VARIABLE as CRASH_POINT_VARIABLE,
    crash_point, decides_otherwise, stretched,
};
pub(crate) use planted::{Fault, planted};
pub use small_disk::SMALL_DISK_VARIABLE;
pub(crate) use small_disk::small_disk;
