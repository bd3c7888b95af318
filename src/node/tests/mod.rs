//! Facts about whole nodes, several of them in this process.

mod draining;
mod leadership;
mod preseeding;
mod reads;
mod strangers;
mod supervision;
mod versions;
