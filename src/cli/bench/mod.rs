//! `bench`: measures throughput and latency.
//!
//! `generator` generates the load and measures it. `native` sends it through Chainfire's client.

mod generator;
mod native;
mod text;

pub(super) use generator::plan::BenchArguments;

use super::failure::CommandError;
use super::global::GlobalOptions;
use super::terminal::Terminal;
use generator::plan::Plan;
use generator::report::to_json;
use generator::run::measure;
use native::Native;
use text::print;

pub(super) async fn run(
    global: &GlobalOptions,
    arguments: BenchArguments,
    terminal: &mut Terminal,
) -> Result<(), CommandError> {
    let plan = Plan::from_arguments(arguments).map_err(CommandError::Usage)?;
    let driver = Native::connect(global, &plan).await?;
    if cfg!(debug_assertions) {
        terminal.warn(
            "this build is not optimized, so the results will be far too low; build the nodes and \
             this command with 'cargo build --release'",
        );
    }
    let tally = measure(driver, &plan).await?;
    if global.json() {
        terminal.json(&to_json(&tally))?;
    } else {
        print(terminal, &plan, &tally)?;
    }
    terminal.flush()?;
    match tally.most_frequent_error() {
        Some(reason) if tally.operations() == 0 => {
            Err(CommandError::NothingMeasured { reason: reason.to_owned() })
        }
        _ => Ok(()),
    }
}
