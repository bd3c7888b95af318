//! `etcd_load`: the generator of `chainfire bench` with a driver for etcd's gRPC API.

mod driver;
mod etcd;
mod leases;
mod messages;
mod scenarios;
#[path = "../../load_tool.rs"]
mod tool;
mod watches;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Parser;

use driver::{EtcdDriver, Options, WORKLOADS};

/// Loads etcd the way `chainfire bench` loads Chainfire, and prints the same JSON.
///
/// `etcd_load scenario --help` lists the measurements that are not a steady load.
#[derive(Debug, Parser)]
struct Arguments {
    #[command(flatten)]
    task: tool::Task,
    /// Client addresses of the nodes, each HOST:PORT
    #[arg(long, global = true, value_delimiter = ',', value_name = "A,B,C")]
    #[arg(default_value = "127.0.0.1:2379")]
    endpoints: Vec<String>,
    /// Use mutual TLS, with ca.crt, client.crt and client.key from this directory
    #[arg(long, global = true, value_name = "DIRECTORY")]
    certificates: Option<PathBuf>,
    #[command(flatten)]
    options: Options,
}

#[tokio::main(flavor = "current_thread")]
async fn run_scenario() -> ExitCode {
    match scenarios::Arguments::parse_from(std::env::args().skip(1)).run().await {
        Ok(figures) => {
            println!("{figures}");
            ExitCode::SUCCESS
        }
        Err(error) => {
            eprintln!("etcd_load: {error}");
            ExitCode::FAILURE
        }
    }
}

fn main() -> ExitCode {
    if std::env::args().nth(1).is_some_and(|word| word == "scenario") {
        return run_scenario();
    }
    let Arguments { task, endpoints, certificates, options } = Arguments::parse();
    if let Err(error) = certificates.as_deref().map_or(Ok(()), etcd::use_certificates) {
        eprintln!("etcd_load: {error}");
        return ExitCode::FAILURE;
    }
    task.run(
        WORKLOADS,
        async |at_most| etcd::wait_until_ready(&endpoints, at_most).await,
        async |plan| EtcdDriver::connect(&endpoints, options, plan).await,
    )
}
