//! Runs real nodes and clients under faults in simulated time. A seed determines the whole run.
//!
//! - `plan`: what a seed decides in advance; `run`: one run, from start to verdict
//! - `cluster`, `clients`: the nodes with their faults and their operator, and the clients
//! - `progress`: how long each client has waited
//! - `space`: fills the store at the end of a run, and empties it
//! - `system`: time, threads, network and disks
//! - `command`, `campaign`, `planted`: many runs; `timeline`: what a run prints

#[cfg(simulation)]
mod archive;
#[cfg(simulation)]
mod campaign;
#[cfg(simulation)]
mod clients;
#[cfg(simulation)]
mod cluster;
#[cfg(simulation)]
mod command;
#[cfg(simulation)]
mod plan;
#[cfg(simulation)]
mod planted;
#[cfg(simulation)]
mod progress;
#[cfg(simulation)]
mod run;
#[cfg(simulation)]
mod space;
#[cfg(simulation)]
mod system;
#[cfg(simulation)]
mod timeline;

#[cfg(simulation)]
use command::main;

#[cfg(not(simulation))]
fn main() -> Result<(), &'static str> {
    Err("build this with tests/simulation/run, which sets --cfg simulation")
}
