//! Places at which a test can make this process fail.
//!
//! - [`crash_point`](crash_point()): named places at which a debug build stops, to be killed there.
//! - `planted`: faults that were mended, brought back by a build for the torture tests.
//!
//! A release has neither.

mod crash_point;
mod planted;

pub use crash_point::{
    HOLD_VARIABLE, LONG_DELAYS_VARIABLE, OTHERWISE_VARIABLE, VARIABLE as CRASH_POINT_VARIABLE,
    crash_point, decides_otherwise, stretched,
};
pub(crate) use planted::{Fault, planted};
