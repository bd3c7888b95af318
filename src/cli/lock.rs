//! `lock` and `elect`.
//!
//! With a command both hold the lock while it runs, and end it when the lock is lost: the command would
//! go on beside the next holder. Without one they hold it until interrupted.

use std::ffi::OsString;
use std::time::Duration;

use clap::Args;
use serde_json::json;

use super::bytes::{from_argument, to_argument};
use super::child;
use super::failure::CommandError;
use super::global::{Global, duration};
use super::signals::asked_to_end;
use super::terminal::Terminal;
use crate::client::{Failure, Leader, Lock};
use crate::json::Base64;

/// `lock`.
#[derive(Clone, Debug, Args)]
pub(super) struct LockArguments {
    /// The lock
    name: OsString,
    #[command(flatten)]
    hold: HoldArguments,
    /// Run this while the lock is held, with CHAINFIRE_LOCK_KEY and CHAINFIRE_LOCK_TOKEN in its
    /// environment; it is killed when the lock is lost
    #[arg(last = true, value_name = "COMMAND")]
    command: Vec<OsString>,
}

/// `elect`.
#[derive(Clone, Debug, Args)]
pub(super) struct ElectArguments {
    /// The election
    name: OsString,
    /// What everybody can read of the leader
    #[arg(required_unless_present = "listen", conflicts_with = "listen")]
    proposal: Option<OsString>,
    /// Write who leads, now and after each change, in place of standing for election
    #[arg(short, long)]
    listen: bool,
    #[command(flatten)]
    hold: HoldArguments,
}

/// How a lock is held.
#[derive(Clone, Copy, Debug, Args)]
struct HoldArguments {
    /// For how long the lock outlives its holder when that dies
    #[arg(long, default_value = "10s", value_name = "TIME", value_parser = duration)]
    ttl: Duration,
    /// Give up when somebody else holds it for so long [default: never]
    #[arg(long, value_name = "TIME", value_parser = duration)]
    wait: Option<Duration>,
}

pub(super) async fn lock(
    global: &Global,
    arguments: LockArguments,
    terminal: &mut Terminal,
) -> Result<(), CommandError> {
    let client = global.client()?.connect().await?;
    let HoldArguments { ttl, wait } = arguments.hold;
    let mut lock = client.lock(from_argument(arguments.name)).ttl(ttl);
    if let Some(wait) = wait {
        lock = lock.wait(wait);
    }
    let lock = lock.await?;
    if !arguments.command.is_empty() {
        return run_under(lock, &arguments.command).await;
    }
    if global.json() {
        terminal.json(&json!({ "key": Base64(lock.key().clone()), "token": lock.token() }))?;
    } else {
        terminal.line(lock.key())?;
        terminal.line(format!("token {}", lock.token()))?;
    }
    terminal.flush()?;
    hold(lock).await
}

pub(super) async fn elect(
    global: &Global,
    arguments: ElectArguments,
    terminal: &mut Terminal,
) -> Result<(), CommandError> {
    let client = global.client()?.connect().await?;
    let election = client.election(from_argument(arguments.name));
    let Some(proposal) = arguments.proposal.map(from_argument) else {
        let mut leaders = election.observe();
        loop {
            print_leader(global, terminal, &leaders.next().await?)?;
        }
    };
    let HoldArguments { ttl, wait } = arguments.hold;
    let mut campaign = election.campaign(proposal.clone()).ttl(ttl);
    if let Some(wait) = wait {
        campaign = campaign.wait(wait);
    }
    let lock = campaign.await?;
    let leader = Leader { key: lock.key().clone(), value: proposal, token: lock.token() };
    print_leader(global, terminal, &leader)?;
    hold(lock).await
}

fn print_leader(
    global: &Global,
    terminal: &mut Terminal,
    leader: &Leader,
) -> Result<(), CommandError> {
    let Leader { key, value, token } = leader;
    if global.json() {
        let (key, value) = (Base64(key.clone()), Base64(value.clone()));
        terminal.json(&json!({ "key": key, "value": value, "token": token }))?;
    } else {
        terminal.line(key)?;
        terminal.line(value)?;
    }
    Ok(terminal.flush()?)
}

/// Holds a lock until this process is asked to end.
async fn hold(lock: Lock) -> Result<(), CommandError> {
    tokio::select! {
        () = lock.lost() => Err(CommandError::Client(Failure::LeaseLost.into())),
        asked = asked_to_end() => {
            asked?;
            Ok(lock.release().await?)
        }
    }
}

async fn run_under(lock: Lock, command: &[OsString]) -> Result<(), CommandError> {
    let key = to_argument(lock.key().to_vec());
    let key =
        key.map_err(|reason| CommandError::Usage(format!("the name is no text: {reason}")))?;
    let token = lock.token().to_string().into();
    let environment = [("CHAINFIRE_LOCK_KEY", key), ("CHAINFIRE_LOCK_TOKEN", token)];
    let mut child = child::start_all(command, environment)?;
    let status = tokio::select! {
        status = child.wait() => status?,
        () = lock.lost() => {
            child.kill().await?;
            return Err(CommandError::Client(Failure::LeaseLost.into()));
        }
        asked = asked_to_end() => {
            asked?;
            child.kill().await?;
            child.wait().await?
        }
    };
    lock.release().await?;
    child::ended(status)
}
