//! The load generator, for any store that has a [`Driver`](driver::Driver).
//!
//! The default is a closed loop: each of the `--clients` tasks sends its next operation when it has
//! the previous response. `--rate` selects an open loop, in which operations are due at fixed
//! times. Latency is then measured from the due time, so a store that stalls cannot hide the
//! operations that it delays (no coordinated omission).
//!
//! Only acknowledged operations are counted, so each counted write is one revision. Connecting,
//! finding the leader, and creating watches and leases all precede the measurement.
//!
//! The tools in `benches/compare` compile this directory with their drivers for etcd and
//! `ZooKeeper`, so it imports nothing from the rest of the crate.

pub(crate) mod driver;
mod error;
pub(crate) mod keys;
mod leases;
pub(crate) mod plan;
pub(crate) mod replay;
pub(crate) mod report;
pub(crate) mod run;
pub(crate) mod tally;
pub(crate) mod watches;
mod workload;
