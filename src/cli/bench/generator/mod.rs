//! The load generator, for any store that has a [`Driver`](driver::Driver).
//!
//! Closed loop by default: each of `--clients` tasks sends its next operation when the last one
//! was answered. With `--rate` the load is open: operations are due at fixed times, and each is
//! measured from when it was due, so that a store that stalls cannot hide the operations that
//! would have come meanwhile (no coordinated omission).
//!
//! Only acknowledged operations are counted: a counted write is one revision. Connections are
//! opened, the leader is found, and watches and leases are made before the clock starts.
//!
//! The tools in `benches/compare` compile this directory with their drivers for etcd and
//! `ZooKeeper`, so it imports nothing from the rest of the crate.

pub(crate) mod driver;
pub(crate) mod keys;
mod leases;
pub(crate) mod plan;
pub(crate) mod replay;
pub(crate) mod report;
pub(crate) mod run;
pub(crate) mod tally;
pub(crate) mod watches;
mod workload;
