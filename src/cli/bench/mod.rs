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
    let plan =
        Plan::from_arguments(arguments).map_err(|error| CommandError::Usage(error.to_string()))?;
    let driver = Native::connect(global, &plan).await?;
    let endpoints = driver.unoptimized_endpoints().await;
    if let Some(warning) = build_warning(cfg!(debug_assertions), &endpoints) {
        terminal.warn(&warning);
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

/// Returns a warning that names each development build among this command and the nodes.
fn build_warning(is_command_unoptimized: bool, unoptimized_endpoints: &[String]) -> Option<String> {
    let command = is_command_unoptimized.then(|| "this command".to_owned());
    let nodes = unoptimized_endpoints.iter().map(|endpoint| format!("the node at {endpoint}"));
    let builds: Vec<String> = command.into_iter().chain(nodes).collect();
    (!builds.is_empty()).then(|| {
        format!(
            "the results will be far too low, because a build is not optimized ({}); use 'cargo \
             build --release'",
            builds.join(", ")
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_optimized_command_warns_only_about_unoptimized_nodes() {
        assert_eq!(build_warning(false, &[]), None);
        let warning = build_warning(false, &["a:4601".to_owned()]).expect("a warning");
        assert!(warning.contains("not optimized (the node at a:4601)"), "{warning}");
    }
}
