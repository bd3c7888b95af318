//! What `etcd_load` and `zookeeper_load` share: the generator of `chainfire bench`, its arguments
//! and its JSON output. An operation that fails is counted as an error, never retried.

#[path = "../../src/cli/bench/generator/mod.rs"]
#[allow(dead_code, reason = "each driver uses its own part")]
pub mod generator;

use std::process::ExitCode;
use std::time::Duration;

use clap::{Args, Subcommand};

use generator::driver::{Driver, Progress};
use generator::plan::{BenchArguments, Plan, Workload};
use generator::report::to_json;
use generator::run::measure;

const NAME: &str = env!("CARGO_PKG_NAME");

/// A workload, or `ready`.
#[derive(Debug, Args)]
#[command(subcommand_negates_reqs = true)]
pub struct Task {
    #[command(flatten)]
    bench: Option<BenchArguments>,
    #[command(subcommand)]
    other: Option<Other>,
}

#[derive(Debug, Subcommand)]
enum Other {
    /// Wait until every endpoint serves; measures nothing
    Ready {
        /// The longest time to wait
        #[arg(long, default_value_t = 10, value_name = "S")]
        seconds: u64,
    },
}

impl Task {
    /// Runs on one thread, as `chainfire bench` does.
    pub fn run<D: Driver<Error = String>>(
        self,
        workloads: &[Workload],
        wait_until_ready: impl AsyncFnOnce(Duration) -> Result<(), String>,
        connect: impl AsyncFnOnce(&mut Plan) -> Result<D, String>,
    ) -> ExitCode {
        let task = async {
            if let Some(Other::Ready { seconds }) = self.other {
                return wait_until_ready(Duration::from_secs(seconds)).await;
            }
            let mut plan = Plan::from_arguments(self.bench.expect("clap requires a workload"))
                .map_err(|error| error.to_string())?;
            if !workloads.contains(&plan.workload) {
                return Err(format!("supported workloads: {workloads:?}").to_lowercase());
            }
            let tally = measure(connect(&mut plan).await?, &plan).await?;
            for (kind, count) in tally.errors() {
                eprintln!("{NAME}: {count} operations failed: {kind}");
            }
            println!("{}", serde_json::to_string(&to_json(&tally)).expect("numbers are JSON"));
            if tally.operations() == 0 { Err("no operation succeeded".to_owned()) } else { Ok(()) }
        };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        match runtime.expect("a runtime of one thread starts").block_on(task) {
            Ok(()) => ExitCode::SUCCESS,
            Err(error) => {
                eprintln!("{NAME}: {error}");
                ExitCode::FAILURE
            }
        }
    }
}

/// Reports only the end of a phase that has a total. `control.py` waits for that line.
pub struct LastLine {
    what: &'static str,
    done: u64,
    total: Option<u64>,
}

impl Progress for LastLine {
    fn start(what: &'static str, total: Option<u64>) -> Self {
        Self { what, done: 0, total }
    }

    fn advance(&mut self, more: u64) {
        self.done += more;
    }

    fn set(&mut self, done: u64) {
        self.done = done;
    }

    fn finish(self) {
        if let Some(total) = self.total {
            eprintln!("{} of {total} {}", self.done, self.what);
        }
    }
}
