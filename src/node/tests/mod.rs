//! Tests of whole nodes, several of which run in this process.

mod draining;
mod leadership;
mod preseeding;
mod reads;
mod strangers;
mod supervision;
mod versions;
