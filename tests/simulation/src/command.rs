//! The command line.

use std::io::{self, Write as _};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use chainfire_torture::random::Rng;
use clap::{Args, Parser};

use crate::plan::Plan;
use crate::system::isolation;
use crate::{campaign, planted, run, timeline};

/// Seeds that have found a fault, with its description.
const REGRESSIONS: &str = include_str!("../regressions.txt");

/// Simulates a Chainfire cluster under faults. See docs/testing.md.
#[derive(Parser)]
enum Command {
    /// Run many seeds, and print the failures and the counters
    Search {
        /// The first seed
        #[arg(long, default_value_t = 0)]
        from: u64,
        /// The number of seeds
        #[arg(long, default_value_t = 100)]
        seeds: u64,
        /// Begin no seed after this many real seconds
        #[arg(long)]
        seconds: Option<u64>,
        /// Run the seeds of regressions.txt first
        #[arg(long)]
        regressions: bool,
        /// Run each seed that is a multiple of this twice, and compare the timelines
        #[arg(long, default_value_t = 10, value_name = "N")]
        twice_every: u64,
        #[command(flatten)]
        tuning: Tuning,
    },
    /// Print the timeline of one seed
    Replay {
        #[command(flatten)]
        case: Case,
        /// First leave out every fault that the failure does not need
        #[arg(long)]
        shrink: bool,
        #[command(flatten)]
        tuning: Tuning,
    },
    /// Check that each planted fault is found, or the one of --plant
    Planted(Tuning),
    /// The process of one run
    #[command(hide = true)]
    One {
        #[command(flatten)]
        case: Case,
        #[command(flatten)]
        tuning: Tuning,
    },
}

#[derive(Args, Clone)]
pub struct Case {
    pub seed: u64,
    /// Leave out the faults with these numbers
    #[arg(long, value_delimiter = ',', value_name = "N,N")]
    pub without: Vec<usize>,
    /// Run three lightly loaded nodes without faults
    #[arg(long)]
    pub calm: bool,
}

#[derive(Args, Clone)]
pub struct Tuning {
    /// Which log lines the timeline has
    #[arg(long, default_value = "chainfire=info", value_name = "TARGET=LEVEL,...")]
    pub log: String,
    /// Turn on a fault of src/failpoint/planted.rs
    #[arg(long, value_name = "NAME")]
    pub plant: Option<String>,
}

impl Case {
    pub fn of(seed: u64) -> Self {
        Self { seed, without: Vec::new(), calm: false }
    }

    /// Returns the plan, and the generator for the other choices.
    pub fn plan(&self) -> (Plan, Rng) {
        let mut rng = Rng::new(Rng::new(self.seed).next());
        let mut plan = if self.calm { Plan::calm() } else { Plan::draw(&mut rng) };
        plan.faults.retain(|fault| !self.without.contains(&fault.number));
        (plan, rng)
    }
}

pub fn main() -> ExitCode {
    match execute(Command::parse()) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("simulation: {error}");
            ExitCode::from(2)
        }
    }
}

/// Returns whether all is well.
fn execute(command: Command) -> io::Result<bool> {
    match command {
        Command::Search { from, seeds, seconds, regressions, twice_every, tuning } => {
            let (begun, limit) =
                (Instant::now(), seconds.map_or(Duration::MAX, Duration::from_secs));
            let known = REGRESSIONS.lines().filter(|line| regressions && !line.starts_with('#'));
            let known = known
                .map(|line| line.split(' ').next().and_then(|it| it.parse().ok()).expect("a seed"));
            let others = (from..from.saturating_add(seeds)).take_while(|_| begun.elapsed() < limit);
            campaign::search(known.chain(others), twice_every, &tuning)
        }
        Command::Replay { case, shrink, tuning } => replay(case, shrink, &tuning),
        Command::Planted(tuning) => planted::find_all(tuning),
        Command::One { case, tuning } => {
            let no_mounts =
                |error| io::Error::other(format!("cannot create a mount namespace: {error}"));
            isolation::enter().map_err(no_mounts)?;
            timeline::begin(tuning.log.parse().map_err(io::Error::other)?);
            let (plan, rng) = case.plan();
            run::run(plan, rng)
        }
    }
}

fn replay(mut case: Case, shrinks: bool, tuning: &Tuning) -> io::Result<bool> {
    let processor = isolation::processors()?[0];
    if shrinks {
        case = campaign::shrink(case, tuning, processor)?;
    }
    let outcome = campaign::run_case(&case, tuning, processor)?;
    let mut lines = outcome.timeline.lines().filter(|line| !line.starts_with(timeline::COUNT));
    let mut out = io::stdout().lock();
    lines.try_for_each(|line| writeln!(out, "{line}"))?;
    let speed = outcome.simulated_seconds() as f64 / outcome.took.as_secs_f64();
    println!(
        "seed {}: {} faults, {speed:.0} times real time",
        case.seed,
        case.plan().0.faults.len()
    );
    if !case.without.is_empty() {
        let without: Vec<_> = case.without.iter().map(usize::to_string).collect();
        let plant = tuning.plant.as_ref().map_or(String::new(), |it| format!(" --plant {it}"));
        println!(
            "again: tests/simulation/run replay {} --without {}{plant}",
            case.seed,
            without.join(",")
        );
    }
    Ok(outcome.failure().is_none())
}
