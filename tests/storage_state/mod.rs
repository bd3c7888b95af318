//! The state's storage through its public face.

mod access;
mod applying;

mod compaction;
mod counts;
#[cfg(debug_assertions)]
mod crashes;
mod damage;
#[cfg(debug_assertions)]
mod defragmenting;
mod hashes;
mod histories;
mod leases;
mod released_log;
mod scans;
mod snapshots;
mod streams;
mod suite;
mod support;
mod views;
