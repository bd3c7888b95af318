//! Checks that each planted bug is detected within a given number of runs, and that the same seeds
//! pass without it.

use crate::arguments::Arguments;
use crate::flips;
use crate::nemesis::{FileKind, Nemesis};
use crate::random::{Rng, Stream};
use crate::run;
use crate::sessions;

/// The test that detects a planted bug.
#[derive(Clone, Copy, Debug)]
enum Detector {
    /// A nemesis and its duration in seconds.
    Nemesis(&'static str, u64),
    /// This many bit flips in the state.
    Flips(u64),
    /// A retry after this many other clients have written, which is more than one user's session
    /// limit.
    Sessions(u64),
}

struct PlantedBug {
    fault: &'static str,
    how: Detector,
    /// The number of runs within which it must be detected.
    runs_max: u64,
}

/// Bugs from `src/failpoint/planted.rs` in the main crate. `tests/simulation` detects the others.
const ALL: [PlantedBug; 6] = [
    PlantedBug { fault: "stale-read-index", how: Detector::Nemesis("none", 4), runs_max: 2 },
    PlantedBug { fault: "dropped-journal-tail", how: Detector::Nemesis("tail", 8), runs_max: 4 },
    PlantedBug { fault: "no-checksum", how: Detector::Flips(12), runs_max: 3 },
    PlantedBug { fault: "session-evicted", how: Detector::Sessions(16_800), runs_max: 1 },
    PlantedBug { fault: "clock-runs-on", how: Detector::Nemesis("clock-jump", 10), runs_max: 3 },
    PlantedBug { fault: "lease-ends-early", how: Detector::Nemesis("freeze-all", 12), runs_max: 3 },
];

/// Tests every planted bug, or the one in `--fault`. Returns whether each was detected and the
/// control runs passed.
pub async fn run(arguments: &Arguments) -> Result<bool, String> {
    let mut failures = vec![];
    for (number, bug) in ALL.iter().enumerate() {
        if arguments.planted.as_deref().is_some_and(|fault| fault != bug.fault) {
            continue;
        }
        let mut rng = Rng::stream(arguments.seed, Stream::Plan, 1 + number as u64);
        let mut seeds = vec![];
        let mut found = false;
        while !found && (seeds.len() as u64) < bug.runs_max {
            let seed = rng.next() >> 32;
            seeds.push(seed);
            found = !is_safe(arguments, bug, seed, Some(bug.fault)).await?;
        }
        let runs = seeds.len();
        println!("PLANTED {} found {found} within {runs} of {} runs", bug.fault, bug.runs_max);
        if !found {
            failures.push(format!("{} was not found", bug.fault));
        }
        for seed in seeds {
            let safe = is_safe(arguments, bug, seed, None).await?;
            println!("PLANTED without {} seed {seed} safe {safe}", bug.fault);
            if !safe {
                failures.push(format!("{:?} --seed {seed} finds something by itself", bug.how));
            }
        }
    }
    println!("PLANTED failures {failures:?}");
    Ok(failures.is_empty())
}

/// Runs one test and returns whether no safety guarantee was violated.
async fn is_safe(
    arguments: &Arguments,
    bug: &PlantedBug,
    seed: u64,
    fault: Option<&str>,
) -> Result<bool, String> {
    let mut one = arguments.clone();
    one.seed = seed;
    one.planted = fault.map(str::to_owned);
    match bug.how {
        Detector::Nemesis(name, seconds) => {
            one.command = name.into();
            one.seconds = seconds;
            let nemesis = Nemesis::named(name).ok_or(format!("no nemesis {name}"))?;
            Ok(run::run(&one, nemesis).await?.safe())
        }
        Detector::Sessions(count) => {
            one.count = count;
            sessions::through_protocol(&one).await
        }
        Detector::Flips(count) => {
            one.count = count;
            let trials = flips::trials(&one, &[FileKind::State]).await?;
            Ok(!trials.iter().any(flips::Trial::is_wrong))
        }
    }
}
