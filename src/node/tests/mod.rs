//! Tests of whole nodes, several of which run in this process.

mod draining;
mod interleavings;
mod leadership;
#[cfg(feature = "cli")]
mod load;
mod non_members;
mod preseeding;
mod reads;
mod supervision;
mod versions;
