//! The Raft log, tested through its public API.

mod contract;
mod corruption;
#[cfg(debug_assertions)]
mod crashes;
mod model;
mod segments;
mod suite;
mod support;
