//! Metrics of one node.
//!
//! Several nodes may live in one process, so there is no global recorder: each node makes a
//! [`NodeMetrics`] of its own, which owns a recorder, and hands it to whoever has something to
//! count. The `metrics` macros used without it go nowhere.
//!
//! Invariants: every name is in [`catalogue`] with a description, and ends in its unit or in
//! `_total`; labels take few values (a method, a result, a peer's id), never a key or a client's
//! id. Nothing here can fail a request: counting is an atomic addition. A counter that an alert may
//! watch is registered at 0 before its first event ([`NodeMetrics::expect`]).
//!
//! Logs are made with `tracing` wherever something is handled; whoever runs the process chooses
//! where they go (`cli`'s `logging` for the binary, the embedder otherwise).

pub mod catalogue;
mod dropped_lines;
mod etcd;
mod family;
mod log_limit;
mod node;
mod node_metrics;
mod peers;
mod raft;
mod rates;
mod registry;
mod requests;
mod slow;
mod spans;
mod storage;
#[cfg(test)]
mod tests;
mod tls;

pub use dropped_lines::count_dropped_log_line;
pub use etcd::GrpcCall;
pub use log_limit::LogLimit;
pub use node_metrics::{NodeMetrics, UPKEEP_INTERVAL};
pub use peers::{JoinGauges, PeerProgress};
pub use raft::RaftGauges;
pub use slow::{SlowLog, SlowPart};
pub use storage::{DamageKind, DatabaseGauges, SnapshotKind};
