//! `zookeeper_load`: the generator of `chainfire bench` with a driver for `ZooKeeper`.

#[path = "../../load_tool.rs"]
mod tool;
mod zookeeper;

use std::process::ExitCode;

use clap::Parser;

use tool::generator::plan::Workload;
use zookeeper::Sessions;

/// Loads `ZooKeeper` the way `chainfire bench` loads Chainfire, and prints the same JSON.
#[derive(Debug, Parser)]
struct Arguments {
    #[command(flatten)]
    task: tool::Task,
    /// Client addresses of the nodes, each HOST:PORT
    #[arg(long, global = true, value_delimiter = ',', value_name = "A,B,C")]
    #[arg(default_value = "127.0.0.1:2181")]
    endpoints: Vec<String>,
}

fn main() -> ExitCode {
    let Arguments { task, endpoints } = Arguments::parse();
    task.run(
        &[Workload::Put, Workload::Get, Workload::Mixed, Workload::Load],
        async |at_most| zookeeper::wait_until_ready(&endpoints, at_most).await,
        async |plan| Sessions::connect(&endpoints, plan).await,
    )
}
