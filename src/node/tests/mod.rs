//! Tests of whole nodes, several of which run in this process.

mod draining;
mod interleavings;
mod leadership;
mod non_members;
mod preseeding;
mod reads;
mod supervision;
mod versions;
