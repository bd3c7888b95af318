//! Code that several test suites share.

pub mod clients;
pub mod generator;
pub mod grpc;
pub mod launch;
pub mod lmdb;
pub mod memory_view;
pub mod requests;
pub mod timers;

pub use chainfire::ports;
