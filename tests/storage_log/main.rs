//! The log by its public face.

#![cfg(feature = "server")]
#![allow(clippy::unwrap_used, reason = "a test program")]

mod contract;
#[cfg(debug_assertions)]
mod crashes;
mod damage;
#[path = "../support/lmdb.rs"]
mod lmdb;
mod model;
mod segments;
mod suite;
mod support;
