//! Places at which a test can make this process fail.
//!
//! - [`crash_point`](crash_point()): named places at which a debug build stops, to be killed there.
//! - `planted`: faults that were mended, brought back by a build for the torture tests, which can also behave
//!   as the next release.
//!
//! A release has neither.

mod crash_point;
mod planted;

pub use crash_point::{
    HOLD_VARIABLE, LONG_DELAYS_VARIABLE, OTHERWISE_VARIABLE, VARIABLE as CRASH_POINT_VARIABLE,
    crash_point, decides_otherwise, stretched,
};
#[cfg(feature = "planted-faults")]
pub(crate) use planted::is_next_release;
pub(crate) use planted::{Fault, planted};
