//! `lease`: grant, revoke, timetolive, list and keep-alive. Lease IDs are hexadecimal, as in
//! etcdctl.

use std::time::Duration;

use clap::Subcommand;
use serde_json::json;
use tokio::time::sleep;

use crate::cli::failure::CommandError;
use crate::cli::global::{GlobalOptions, duration};
use crate::cli::terminal::Terminal;
use crate::client::{Client, Failure};
use crate::json::Base64;
use crate::types::{LeaseId, LeaseStatus};

/// The number of renewals per TTL.
const RENEWALS_PER_TTL: u32 = 3;

/// The subcommands of `lease`.
#[derive(Clone, Debug, Subcommand)]
pub(in crate::cli) enum LeaseCommand {
    /// Grant a lease
    Grant {
        /// Time to live (TTL): 60, 30s, 5m
        #[arg(value_parser = duration)]
        ttl: Duration,
    },
    /// Revoke a lease and delete its keys
    Revoke {
        /// The lease ID, in hexadecimal
        #[arg(value_parser = lease_id)]
        lease: LeaseId,
    },
    /// Show the remaining TTL of a lease
    #[command(name = "timetolive")]
    TimeToLive {
        /// The lease ID, in hexadecimal
        #[arg(value_parser = lease_id)]
        lease: LeaseId,
        /// Also list the attached keys
        #[arg(long)]
        keys: bool,
    },
    /// List all leases
    List,
    /// Keep a lease alive until interrupted
    KeepAlive {
        /// The lease ID, in hexadecimal
        #[arg(value_parser = lease_id)]
        lease: LeaseId,
        /// Renew the lease once and exit
        #[arg(long)]
        once: bool,
    },
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected a hexadecimal lease ID, as printed by 'lease grant'")]
pub(in crate::cli) struct InvalidLeaseId;

/// Parses a hexadecimal lease ID.
pub(in crate::cli) fn lease_id(text: &str) -> Result<LeaseId, InvalidLeaseId> {
    // A negative ID, which etcd's clients may choose, is printed as its two's complement.
    match u64::from_str_radix(text, 16) {
        Ok(lease @ 1..) => Ok(lease.cast_signed()),
        _ => Err(InvalidLeaseId),
    }
}

pub(in crate::cli) async fn run(
    global: &GlobalOptions,
    command: LeaseCommand,
    terminal: &mut Terminal,
) -> Result<(), CommandError> {
    let client = global.one_shot_client()?.connect().await?;
    let leases = client.leases();
    let (line, json) = match command {
        LeaseCommand::Grant { ttl } => {
            let granted = leases.grant(ttl).await?;
            let id = granted.id;
            let ttl = granted.ttl_seconds;
            let line = format!("lease {id:016x} granted with TTL({ttl}s)");
            (line, json!({ "lease": format!("{id:x}"), "ttl_seconds": ttl }))
        }
        LeaseCommand::Revoke { lease } => {
            let revision = leases.revoke(lease).await?;
            (format!("lease {lease:016x} revoked"), json!({ "revision": revision }))
        }
        LeaseCommand::TimeToLive { lease, keys } => {
            let call = leases.time_to_live(lease);
            let status = if keys { call.keys().await? } else { call.await? };
            (status_line(lease, status.as_ref(), keys), status_json(status.as_ref()))
        }
        LeaseCommand::List => {
            let ids = leases.list().await?;
            let mut line = format!("found {} leases", ids.len());
            line.extend(ids.iter().map(|id| format!("\n{id:016x}")));
            (line, json!(ids.iter().map(|id| format!("{id:x}")).collect::<Vec<_>>()))
        }
        LeaseCommand::KeepAlive { lease, once } => {
            return keep_alive(&client, global, lease, once, terminal).await;
        }
    };
    if global.json() {
        terminal.json(&json)?;
    } else {
        terminal.line(line)?;
    }
    Ok(terminal.flush()?)
}

fn status_line(lease: LeaseId, status: Option<&LeaseStatus>, keys: bool) -> String {
    let Some(status) = status else { return format!("lease {lease:016x} already expired") };
    let granted = status.granted_ttl_seconds;
    let left = status.ttl_seconds;
    let mut line = format!("lease {lease:016x} granted with TTL({granted}s), remaining({left}s)");
    if keys {
        let names: Vec<_> = status.keys.iter().map(|key| String::from_utf8_lossy(key)).collect();
        line += &format!(", attached keys([{}])", names.join(" "));
        if status.more_keys {
            line += " and more keys than one response can list";
        }
    }
    line
}

fn status_json(status: Option<&LeaseStatus>) -> serde_json::Value {
    let Some(status) = status else { return json!(null) };
    json!({
        "lease": format!("{:x}", status.id),
        "granted_ttl_seconds": status.granted_ttl_seconds,
        "ttl_seconds": status.ttl_seconds,
        "keys": status.keys.iter().cloned().map(Base64).collect::<Vec<_>>(),
        "more_keys": status.more_keys,
    })
}

async fn keep_alive(
    client: &Client,
    global: &GlobalOptions,
    lease: LeaseId,
    once: bool,
    terminal: &mut Terminal,
) -> Result<(), CommandError> {
    loop {
        let renewed = client.leases().keep_alive([lease]).await?;
        let ttl = renewed.first().copied().unwrap_or(0);
        if ttl == 0 {
            return Err(CommandError::Client(Failure::LeaseLost.into()));
        }
        if global.json() {
            terminal.json(&json!({ "lease": format!("{lease:x}"), "ttl_seconds": ttl }))?;
        } else {
            terminal.line(format!("lease {lease:016x} keepalived with TTL({ttl})"))?;
        }
        terminal.flush()?;
        if once {
            return Ok(());
        }
        sleep(Duration::from_secs(ttl) / RENEWALS_PER_TTL).await;
    }
}
