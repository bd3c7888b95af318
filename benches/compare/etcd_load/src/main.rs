//! `etcd_load`: the generator of `chainfire bench` with a driver for etcd's gRPC API.

mod driver;
mod etcd;
mod leases;
mod messages;
#[path = "../../load_tool.rs"]
mod tool;
mod watches;

use std::process::ExitCode;

use clap::Parser;

use driver::{EtcdDriver, WORKLOADS};

/// Loads etcd the way `chainfire bench` loads chainfire, and answers in the same JSON.
#[derive(Debug, Parser)]
struct Arguments {
    #[command(flatten)]
    task: tool::Task,
    /// Client addresses of the nodes, each HOST:PORT
    #[arg(long, global = true, value_delimiter = ',', value_name = "A,B,C")]
    #[arg(default_value = "127.0.0.1:2379")]
    endpoints: Vec<String>,
    /// Deal the connections out to all endpoints, instead of opening all to the leader
    #[arg(long)]
    spread: bool,
}

fn main() -> ExitCode {
    let Arguments { task, endpoints, spread } = Arguments::parse();
    task.run(
        WORKLOADS,
        async |at_most| etcd::wait_until_ready(&endpoints, at_most).await,
        async |plan| EtcdDriver::connect(&endpoints, spread, plan).await,
    )
}
