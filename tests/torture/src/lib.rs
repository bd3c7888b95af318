//! A torture harness: real nodes, real clients, faults, and checks of what the clients saw.
//!
//! - `arguments`, `system`, `random`: the command line, the system's calls, the seed
//! - `cluster`, `network`: nodes as processes; their disks, clocks and links
//! - `workload`, `history`, `world`, `endpoints`: the clients and what they note
//! - `nemesis`: the faults
//! - `check`: what must be true of what was noted; `mutate`: that the checks can fail
//! - `flips`: single-bit flips, counted by what became of them
//! - `run`: one run from start to verdict; `mix`: many in turn
//! - `lasting`: faults that never heal; `small_disks`, `soak`: long runs; `etcd`: their gRPC client
//! - `planted`: faults that a binary was built with are found; `replicated_clock`: watched
//! - `sessions`, `rival`: two questions asked apart
//!
//! `tests/simulation` uses the clients and the checks too.
//!
//! A run that panics is a failed run: `unwrap` and `expect` are welcome here.

pub mod arguments;
pub mod check;
pub mod cluster;
pub mod endpoints;
pub mod etcd;
pub mod flips;
pub mod history;
pub mod lasting;
pub mod mix;
pub mod mutate;
pub mod nemesis;
pub mod network;
pub mod planted;
pub mod random;
pub mod replicated_clock;
pub mod rival;
pub mod run;
pub mod sessions;
pub mod small_disks;
pub mod soak;
pub mod system;
pub mod workload;
pub mod world;
