//! `import --from-etcd` and `--from-etcd-snapshot`: the keys of an etcd cluster, live or from a file.
//!
//! ```text
//!   leases and pairs of one revision -> users and roles -> changes since then -> compare
//! ```
//!
//! # What must stay true
//! - etcd is only read.
//! - Changes are written in etcd's order, and a key has the lease that it has there. So clients go on
//!   renewing their leases here after they were moved.

mod access;
mod arguments;
mod bolt;
mod compare;
mod follow;
mod grpc;
mod live;
mod report;
mod saved;
mod target;

use crate::cli::bytes::from_argument;
use crate::cli::failure::CommandError;
use crate::cli::global::Global;
use crate::cli::terminal::{Progress, Terminal};
use crate::types::KeyRange;
pub(in crate::cli) use arguments::EtcdArguments;
use compare::Differences;
use live::Etcd;
use report::{Summary, say};
use target::Target;

#[cfg(fuzzing)]
pub(in crate::cli) use saved::fuzz as fuzz_snapshot;

pub(in crate::cli) async fn run(
    global: &Global,
    arguments: EtcdArguments,
    terminal: &mut Terminal,
) -> Result<(), CommandError> {
    let range = KeyRange::prefix(from_argument(arguments.prefix.clone()));
    match arguments.from_etcd_snapshot {
        Some(path) => saved::import(global, path, &range, terminal).await,
        None => import_live(global, arguments, &range, terminal).await,
    }
}

async fn import_live(
    global: &Global,
    arguments: EtcdArguments,
    range: &KeyRange,
    terminal: &mut Terminal,
) -> Result<(), CommandError> {
    let follows = arguments.follow;
    let mut etcd = Etcd::new(arguments, global.timeout)?;
    let revision = etcd.revision().await?;
    let client = global.client()?.connect().await?;
    let mut target = Target::new(client.clone());

    let mut summary = Summary { etcd_revision: revision, ..Summary::default() };
    let copied = copy(&mut etcd, &mut target, range, revision).await;
    summary.imported = target.written();
    copied.map_err(|source| CommandError::Import {
        written: summary.imported,
        source: Box::new(source),
    })?;
    summary.leases = target.leases();
    let accounts = access::copy(&mut etcd, &client).await?;
    (summary.users, summary.roles) = (accounts.users, accounts.roles);
    say(global, terminal, || {
        let Summary { imported, leases, users, roles, .. } = summary;
        format!(
            "copied {imported} keys at revision {revision}, {leases} leases, {users} users and \
             {roles} roles"
        )
    })?;
    if let Some(hint) = accounts.hint {
        terminal.warn(hint);
    }

    if follows {
        say(global, terminal, || {
            "copying changes; stop the programs that write to etcd, then interrupt this command \
             (Ctrl-C) to finish"
                .to_owned()
        })?;
        summary.etcd_revision = follow::follow(&mut etcd, &mut target, range, revision).await?;
        summary.changes = target.written() - summary.imported;
        say(global, terminal, || {
            format!("copied {} changes up to revision {}", summary.changes, summary.etcd_revision)
        })?;
    }

    let compared = compare::compare(&mut etcd, &mut target, range, summary.etcd_revision).await?;
    if let Some(differences) = compared.differences {
        return Err(different(differences));
    }
    say(global, terminal, || format!("compared {} keys: no difference", compared.pairs))?;
    if global.json() {
        terminal.json(&summary)?;
    }
    Ok(terminal.flush()?)
}

fn different(differences: Differences) -> CommandError {
    let Differences { keys, first } = differences;
    CommandError::Etcd(format!(
        "{keys} keys differ from etcd, starting with {first:?}; if no other client writes to \
         either side, import again"
    ))
}

/// Copies the pairs of one revision, page by page.
async fn copy(
    etcd: &mut Etcd,
    target: &mut Target,
    range: &KeyRange,
    revision: u64,
) -> Result<(), CommandError> {
    let mut progress = Progress::start("keys copied", None);
    let mut pages = live::Pages::new(range, revision);
    while let Some(page) = pages.next(etcd).await? {
        if let Some(total) = page.total {
            progress.set_total(total);
        }
        for pair in page.pairs {
            if target.has_lease(etcd, pair.lease).await? {
                target.put(pair).await?;
            }
        }
        target.renew_when_due().await?;
        progress.set(target.written());
    }
    target.flush().await?;
    progress.set(target.written());
    progress.finish();
    Ok(())
}
