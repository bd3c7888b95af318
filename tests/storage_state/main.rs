//! The state's storage through its public face.

#![cfg(feature = "server")]
#![allow(clippy::unwrap_used, reason = "a test program")]

mod access;
mod applying;

#[allow(dead_code, reason = "the machine's own tests use the rest")]
#[path = "../machine_properties/clients.rs"]
mod clients;
mod compaction;
mod counts;
#[cfg(debug_assertions)]
mod crashes;
mod damage;
#[cfg(debug_assertions)]
mod defragmenting;
#[allow(dead_code, reason = "the machine's own tests use the rest")]
#[path = "../machine_properties/generator.rs"]
mod generator;
mod hashes;
mod histories;
mod leases;
#[path = "../support/lmdb.rs"]
mod lmdb;
mod released_log;
mod scans;
#[path = "../support/mod.rs"]
mod shared_support;
mod snapshots;
mod streams;
mod suite;
mod support;
mod views;
