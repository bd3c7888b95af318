//! Permanent faults, and the liveness check that runs during them.
//!
//! While a healthy majority is connected, no client may pause for longer than [`PAUSE_MAX`], and no
//! lease that is being renewed may expire. Each row has a new cluster in a process of its own.

mod clients;
mod faults;

use std::process::Command;
use std::time::Duration;

use crate::arguments::Arguments;
use crate::cluster::{Cluster, Hang};
use crate::random::{Rng, Stream};
use crate::system;
use crate::world::World;
use clients::Clients;
use faults::{ROWS, Row};

const PAUSE_MAX: Duration = Duration::from_secs(5);
/// How long the clients are observed after the fault: longer than an unrenewed lease lives.
const OBSERVE: Duration = Duration::from_secs(12);

/// The cluster and the victim of one row.
struct Scenario {
    /// Declared before `c` so that it is dropped first: nodes on a frozen disk cannot be killed.
    hang: Option<Hang>,
    c: Cluster,
    rng: Rng,
    victim: usize,
}

/// Runs every row; returns whether all passed.
pub fn run_all(arguments: &Arguments) -> Result<bool, String> {
    let program = std::env::current_exe().map_err(|error| error.to_string())?;
    println!("seed {}; the longest pause of any client, at most {PAUSE_MAX:?}", arguments.seed);
    let mut failed = 0;
    for row in ROWS {
        let mut command = Command::new(&program);
        command
            .args(["lasting", "--only", row.name, "--seed", &arguments.seed.to_string(), "--bin"])
            .arg(&arguments.bin)
            .args(arguments.trace.then_some("--trace"))
            .args(arguments.keep.then_some("--keep"));
        system::confine(&mut command, None);
        failed += usize::from(!command.status().map_err(|error| error.to_string())?.success());
    }
    println!("{} passed, {failed} failed", ROWS.len() - failed);
    Ok(failed == 0)
}

/// Runs the row that `--only` names; returns whether it passed.
pub async fn run_one(arguments: &Arguments) -> Result<bool, String> {
    let Some(row) = ROWS.iter().find(|row| Some(row.name) == arguments.only.as_deref()) else {
        let names: Vec<&str> = ROWS.iter().map(|row| row.name).collect();
        return Err(format!("--only takes one of: {}", names.join(" ")));
    };
    let machines = row.fault.machines();
    let c = Cluster::new(arguments, &machines, World::new(machines.slots, None, true))?;
    let rng = Rng::stream(arguments.seed, Stream::Strikes, 0);
    let mut scenario = Scenario { hang: None, c, rng, victim: 0 };
    let summary = observe(&mut scenario, row).await.unwrap_or_else(|error| {
        scenario.c.record_failure(error);
        "not measured".into()
    });
    let Scenario { hang, mut c, .. } = scenario;
    c.supervise();
    drop(hang);
    let passed = c.unexpected_failures.is_empty() && c.log_summary().panics.is_empty();
    println!("{:22} {:6} {summary}", row.name, if passed { "ok" } else { "FAILED" });
    Ok(c.finish(arguments.keep))
}

/// Injects the fault under load, records unexpected failures, and describes the longest pause.
async fn observe(scenario: &mut Scenario, row: &Row) -> Result<String, String> {
    scenario.c.bootstrap().await?;
    let leader = scenario.c.leader().await.ok_or("no leader before the fault")?;
    let follower = (leader + 1) % scenario.c.initial_members;
    let (victim, healthy) = if row.on_leader { (leader, follower) } else { (follower, leader) };
    scenario.victim = victim;
    let value_bytes_max = row.fault.value_bytes_max();
    let clients =
        Clients::start(&scenario.c, victim, healthy, value_bytes_max, &mut scenario.rng).await?;

    row.fault.inject(scenario).await?;
    let since = *scenario.c.faults.last().expect("every fault notes its start");
    if let Err(error) = row.fault.follow_up(scenario).await {
        scenario.c.record_failure(error);
    }
    let c = &mut scenario.c;
    let left = OBSERVE.saturating_sub(Duration::from_nanos(c.world.now() - since));
    c.wait(left.as_millis() as u64).await;

    let pauses = clients.pauses(since);
    let describe = |(name, pause): &(String, Duration)| format!("{pause:.1?} {name}");
    let late: Vec<String> =
        pauses.iter().filter(|(_, pause)| *pause > PAUSE_MAX).map(describe).collect();
    if !late.is_empty() {
        c.record_failure(format!("paused: {}", late.join("; ")));
    }
    if let Err(error) = clients.check_leases().await {
        c.record_failure(error);
    }
    let (name, pause) = pauses.iter().max_by_key(|(_, pause)| *pause).expect("there are clients");
    Ok(format!("{:5.1} s  {name}", pause.as_secs_f64()))
}
