//! The log by its public face.

mod contract;
#[cfg(debug_assertions)]
mod crashes;
mod damage;
mod model;
mod segments;
mod suite;
mod support;
