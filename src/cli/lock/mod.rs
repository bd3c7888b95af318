//! `lock` and `elect`.
//!
//! With a command, `lock` holds the lock while the command runs. If the lock is lost, it kills the
//! command, which would otherwise run concurrently with the next holder. Without a command, `lock`
//! and `elect` hold the lock until they are interrupted.

#[cfg(unix)]
mod descendants;
#[cfg(target_os = "linux")]
pub(super) mod guard;
#[cfg(target_os = "linux")]
mod job;
#[cfg(target_os = "linux")]
mod tree;

use std::ffi::OsString;
use std::time::Duration;

use clap::Args;
use serde_json::json;

use super::child;
use super::failure::CommandError;
use super::global::{GlobalOptions, duration};
use super::parse::bytes::{from_argument, non_empty, to_argument};
use super::signals::{Signals, terminate_by};
use super::terminal::Terminal;
use crate::client::{Failure, Leader, Lock, TakeLock};
use crate::json::Base64;

/// The arguments of `lock`.
#[derive(Clone, Debug, Args)]
pub(super) struct LockArguments {
    /// The lock name
    #[arg(value_parser = non_empty())]
    name: OsString,
    #[command(flatten)]
    hold: HoldArguments,
    /// How long the command may take to exit after SIGINT, SIGTERM or SIGHUP, before it is killed
    #[arg(long, default_value = "10s", value_name = "TIME", value_parser = duration)]
    grace: Duration,
    /// Run this command while the lock is held, with CHAINFIRE_LOCK_KEY and CHAINFIRE_LOCK_TOKEN in
    /// its environment; it is killed if the lock is lost
    #[arg(last = true, value_name = "COMMAND")]
    command: Vec<OsString>,
}

/// The arguments of `elect`.
#[derive(Clone, Debug, Args)]
pub(super) struct ElectArguments {
    /// The election name
    #[arg(value_parser = non_empty())]
    name: OsString,
    /// The value to publish as the leader
    #[arg(required_unless_present = "listen", conflicts_with = "listen")]
    proposal: Option<OsString>,
    /// Observe the election instead of campaigning: print each leader
    #[arg(short, long)]
    listen: bool,
    #[command(flatten)]
    hold: HoldArguments,
}

/// The options that `lock` and `elect` share.
#[derive(Clone, Copy, Debug, Args)]
struct HoldArguments {
    /// Lease TTL: how long the lock outlives a holder that crashes
    #[arg(long, default_value = "10s", value_name = "TIME", value_parser = duration)]
    ttl: Duration,
    /// Fail if the lock is not acquired within this time [default: wait indefinitely]
    #[arg(long, value_name = "TIME", value_parser = duration)]
    wait: Option<Duration>,
}

pub(super) async fn lock(
    global: &GlobalOptions,
    arguments: LockArguments,
    terminal: &mut Terminal,
) -> Result<(), CommandError> {
    let client = global.client()?.connect().await?;
    let call = client.lock(from_argument(arguments.name));
    hold(call, arguments.hold, async |lock, signals| {
        if !arguments.command.is_empty() {
            return run_under(lock, &arguments.command, arguments.grace, signals).await;
        }
        if global.json() {
            terminal.json(&json!({ "key": Base64(lock.key().clone()), "token": lock.token() }))?;
        } else {
            terminal.key(lock.key())?;
            terminal.line(format!("token {}", lock.token()))?;
        }
        terminal.flush()?;
        until_interrupted(lock, signals).await
    })
    .await
}

pub(super) async fn elect(
    global: &GlobalOptions,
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
    hold(election.campaign(proposal.clone()), arguments.hold, async |lock, signals| {
        let leader = Leader { key: lock.key().clone(), value: proposal, token: lock.token() };
        print_leader(global, terminal, &leader)?;
        until_interrupted(lock, signals).await
    })
    .await
}

fn print_leader(
    global: &GlobalOptions,
    terminal: &mut Terminal,
    leader: &Leader,
) -> Result<(), CommandError> {
    let Leader { key, value, token } = leader;
    if global.json() {
        let key = Base64(key.clone());
        let value = Base64(value.clone());
        terminal.json(&json!({ "key": key, "value": value, "token": token }))?;
    } else {
        terminal.key(key)?;
        terminal.line(value)?;
    }
    Ok(terminal.flush()?)
}

/// Acquires a lock, runs `work` under it, and releases it whether or not `work` succeeds.
async fn hold(
    call: TakeLock,
    HoldArguments { ttl, wait }: HoldArguments,
    work: impl AsyncFnOnce(&Lock, &mut Signals) -> Result<(), CommandError>,
) -> Result<(), CommandError> {
    let mut call = call.ttl(ttl);
    if let Some(wait) = wait {
        call = call.wait(wait);
    }
    let mut signals = Signals::listen()?;
    let mut interrupted = None;
    let give_up = async {
        interrupted = Some(signals.next().await);
        lost()
    };
    let lock = call.unless(give_up, |wait| CommandError::LockNotAcquired { wait }).await;
    if let Some(signal) = interrupted {
        terminate_by(signal);
    }
    let lock = lock?;
    let outcome = work(&lock, &mut signals).await;
    if !lock.lease().is_held() {
        // Skip the release: the cluster may be unreachable, and the lease expires anyway.
        return outcome;
    }
    lock.release().await?;
    outcome
}

async fn until_interrupted(lock: &Lock, signals: &mut Signals) -> Result<(), CommandError> {
    tokio::select! {
        () = lock.lost() => Err(lost()),
        _ = signals.next() => Ok(()),
    }
}

#[cfg_attr(not(target_os = "linux"), expect(unused_variables, reason = "there is no grace period"))]
async fn run_under(
    lock: &Lock,
    command: &[OsString],
    grace: Duration,
    signals: &mut Signals,
) -> Result<(), CommandError> {
    let key = to_argument(lock.key().to_vec());
    let key = key.map_err(|reason| CommandError::Usage(format!("invalid lock name: {reason}")))?;
    let token = lock.token().to_string().into();
    let environment = [("CHAINFIRE_LOCK_KEY", key), ("CHAINFIRE_LOCK_TOKEN", token)];
    #[cfg(target_os = "linux")]
    if let Some(holder) = tree::Process::own() {
        return job::Job::start(lock, &holder, command, environment)?.run(grace, signals).await;
    }
    // Without `/proc`, there is no guard process and no grace period.
    let mut child = child::start(command, environment)?;
    tokio::select! {
        status = child.wait() => child::exit_result(status?),
        interrupted = until_interrupted(lock, signals) => {
            #[cfg(unix)]
            if let Some(id) = child.id() {
                descendants::kill(id).await;
            }
            child.kill().await?;
            interrupted?;
            child::exit_result(child.wait().await?)
        }
    }
}

fn lost() -> CommandError {
    CommandError::Client(Failure::LeaseLost.into())
}
