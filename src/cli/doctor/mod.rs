//! `doctor`: looks for trouble in a cluster and on this machine, and says what to do.
//!
//! What the nodes and the machine say is collected first; deciding what is wrong with it is pure.

mod cluster;
mod finding;
mod health;
#[cfg(feature = "server")]
mod machine;

use std::path::PathBuf;

use clap::Args;

use self::cluster::{Asked, examine};
use self::finding::{Finding, Level};
use super::failure::CommandError;
use super::global::Global;
use super::terminal::Terminal;
use crate::client::Request as _;
use crate::clock;
use crate::types::NodeStatus;
use crate::types::command_format::COMMAND_FORMAT_FIRST;
use crate::types::import::{IN_PROGRESS, Mark, Step};

/// `doctor`.
#[derive(Clone, Debug, Args)]
pub(super) struct DoctorArguments {
    /// Also check this machine and the node's data directory
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
}

/// Examines the cluster, and the machine when its node is named.
pub(super) async fn run(
    global: &Global,
    arguments: DoctorArguments,
    terminal: &mut Terminal,
) -> Result<(), CommandError> {
    let mut findings = match ask(global).await {
        Ok(asked) => {
            let import = unfinished_import(global, &asked).await;
            examine(&asked).into_iter().chain(import).collect()
        }
        Err(error) => {
            let advice = match error.is_rejection() {
                true => "check --credentials and the --tls-* options",
                false => "check that the nodes are running and --endpoints is correct",
            };
            vec![Finding::failed("cluster", error.line(), advice)]
        }
    };
    #[cfg(feature = "server")]
    if let Some(data_dir) = &arguments.data_dir {
        findings.extend(machine::examine(data_dir));
    }
    #[cfg(not(feature = "server"))]
    if arguments.data_dir.is_some() {
        let advice = "this program was built without the server; omit --data-dir";
        return Err(CommandError::Usage(advice.to_owned()));
    }
    findings.sort_by_key(|finding| std::cmp::Reverse(finding.level));
    show(global, &findings, terminal)?;
    match findings.iter().filter(|finding| finding.level == Level::Failed).count() {
        0 => Ok(()),
        failed => Err(CommandError::Unhealthy { failed }),
    }
}

/// Asks every member that any endpoint knows.
async fn ask(global: &Global) -> Result<Asked, CommandError> {
    let client = global.client_for_one()?.connect().await?;
    let members = client.cluster().members().await?;
    let addresses = members.iter().map(|member| member.client_addr.clone());
    let addresses = addresses.filter(|address| !address.is_empty()).collect();
    let (before, started) = (clock::wall(), clock::monotonic());
    let each = global.at(addresses).client_for_one()?.build()?.cluster().status_of_each().await;
    // Only those who manage users may list the keys.
    let keys = client.access().keys().await.unwrap_or_default();
    let took = started.elapsed();
    // Older releases close the connection at a call that they do not know.
    let is_current = |status: &NodeStatus| status.reads_format > COMMAND_FORMAT_FIRST;
    let current = each.iter().filter(|(_, status)| status.as_ref().is_ok_and(is_current));
    let current: Vec<_> = current.map(|(address, _)| address.clone()).collect();
    let (mut actors, mut health) = (Vec::new(), Ok(Vec::new()));
    if !current.is_empty() {
        let cluster = global.at(current).client_for_one()?.build()?.cluster();
        let asked = cluster.actors_of_each().await;
        health = cluster.member_health().await;
        actors.extend(
            asked.into_iter().filter_map(|(address, actors)| Some((address, actors.ok()?))),
        );
    }
    Ok(Asked { members, each, actors, health, keys, now: before, took })
}

/// Only an administrator learns of one.
async fn unfinished_import(global: &Global, asked: &Asked) -> Option<Finding> {
    let mut statuses = asked.each.iter().filter_map(|(_, status)| status.as_ref().ok());
    statuses.find(|it| it.written_format > COMMAND_FORMAT_FIRST && it.leader_id.is_some())?;
    let client = global.client_for_one().ok()?.connect().await.ok()?;
    let status = Step::Status.to_put().send(&client, global.timeout).await.ok()?;
    Mark::decode(&status.prev_kv?.value)?
        .is_importing
        .then(|| Finding::failed("import", "the cluster serves no applications", IN_PROGRESS))
}

fn show(
    global: &Global,
    findings: &[Finding],
    terminal: &mut Terminal,
) -> Result<(), CommandError> {
    if global.json() {
        terminal.json(&findings)?;
        return Ok(terminal.flush()?);
    }
    for line in findings.iter().flat_map(Finding::lines) {
        terminal.line(line)?;
    }
    Ok(terminal.flush()?)
}
