//! Starts a cluster of the previous release that never ran `upgrade finish`, without building the
//! release before it.
//!
//! The members are restored from an empty store that release 0.4 archived. A restored cluster
//! switches to the newest format by itself once all its members have started, unless one of them
//! has been restarted by then. So one is restarted before the last one starts.

use std::process::Command;

use chainfire::auth::Credentials;

use super::upgrades::{StepResult, formats, start as start_with, stop, until_it_serves};
use crate::cluster::Cluster;

const FIXTURE: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/../releases/fixtures/9422d78-archived.tar.zst");
/// The command format of that store.
const FORMAT: u8 = 4;

/// Starts three members, which use the keys of the fixture.
pub async fn start(c: &mut Cluster) -> StepResult {
    restore(c)?;
    let previous = c.slots[0].bin.clone();
    c.start(1);
    start_with(c, 0, &previous).await?;
    until_it_serves(c, 1).await?;
    stop(c, 1).await?;
    for slot in [1, 2] {
        start_with(c, slot, &previous).await?;
    }
    // These restarts are no faults of the run.
    c.faults.clear();
    match formats(c, 2).await?.written {
        FORMAT => Ok(()),
        written => Err(format!("the cluster starts in format {written}, not {FORMAT}")),
    }
}

fn restore(c: &mut Cluster) -> StepResult {
    run(Command::new("tar")
        .args(["--zstd", "-xf", FIXTURE, "./archive", "./keys"])
        .current_dir(&c.root))?;
    c.credentials = Credentials::load(&c.root.join("keys/root-credentials.toml"))
        .map_err(|error| error.to_string())?;
    let members = &c.slots[..c.initial_members];
    let list =
        members.iter().enumerate().map(|(at, it)| format!("{}={}", it.name, c.peer_addr(at)));
    let list = Vec::from_iter(list).join(",");
    members.iter().try_for_each(|member| {
        run(Command::new(&member.bin)
            .args(["snapshot", "restore"])
            .arg(format!("file://{}", c.root.join("archive").display()))
            .args(["--to-revision", "1", "--new-cluster", "--keep-revisions"])
            .args(["--name", &member.name, "--initial-cluster", &list, "--cluster-key"])
            .arg(c.root.join("keys/cluster-key.toml"))
            .arg("--data-dir")
            .arg(&member.dir))
    })
}

fn run(command: &mut Command) -> StepResult {
    match command.output() {
        Ok(output) if output.status.success() => Ok(()),
        other => Err(format!("{command:?}: {other:?}")),
    }
}
