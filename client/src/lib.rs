//! The client library of [chainfire](https://docs.rs/chainfire), without the server and the command
//! line.
//!
//! It re-exports the crate `chainfire` with its default features disabled.

pub use chainfire::{Client, auth, client, types};
